//! Decides what should be done, purely: from objects and observations to objects to apply, calls to
//! the masters, and conditions. No I/O, no clock, no randomness; the other modules of this crate
//! act.

pub mod access;
pub mod admission;
pub mod adoption;
pub mod certificate;
pub mod cluster;
pub mod condition;
pub mod console;
pub mod dataset;
pub mod delivery;
pub mod drift;
pub mod gateway;
pub mod lease;
pub mod locations;
pub mod name;
pub mod object;
pub mod problems;
pub mod reason;
pub mod schedule;
pub mod secret;
pub mod succession;
pub mod unreadable;
pub mod view;
pub mod warmup;
pub mod zones;
