//! Spares system calls: the TLS library reads only 4 KiB at a time.

use bytes::{Buf as _, BytesMut};
use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf},
    net::TcpStream,
};

const CAPACITY: usize = 128 << 10;

/// Has memory only while a large message arrives, because a process may have thousands of connections.
#[derive(Debug)]
pub(crate) struct ReadBuffer {
    stream: TcpStream,
    bytes: BytesMut,
    /// The last read got all that it asked for.
    is_flowing: bool,
}

impl ReadBuffer {
    pub(crate) fn new(stream: TcpStream) -> ReadBuffer {
        ReadBuffer {
            stream,
            bytes: BytesMut::new(),
            is_flowing: false,
        }
    }
}

impl AsyncRead for ReadBuffer {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let ReadBuffer {
            stream,
            bytes,
            is_flowing,
        } = self.get_mut();
        if !*is_flowing {
            ready!(Pin::new(stream).poll_read(context, out))?;
            *is_flowing = out.remaining() == 0;
            return Poll::Ready(Ok(()));
        }
        if bytes.is_empty() {
            bytes.reserve(CAPACITY);
            if pin!(stream.read_buf(bytes)).poll(context)?.is_pending() {
                (*bytes, *is_flowing) = (BytesMut::new(), false);
                return Poll::Pending;
            }
        }
        let length = bytes.len().min(out.remaining());
        out.put_slice(&bytes[..length]);
        bytes.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadBuffer {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
