//! What clients of the previous release need during a rollout.

use forebay_types::Level;
use tonic::Response;

/// A response with the feature level of its sender. Without that, those clients probe a master for its version, and
/// never read from a worker in streams.
pub fn with_level<T>(message: T) -> Response<T> {
    let mut response = Response::new(message);
    let level = Level::HIGHEST.0.into();
    response.metadata_mut().insert("forebay-level", level);
    response
}
