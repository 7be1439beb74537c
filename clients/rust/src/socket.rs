//! TCP connections and their timeouts. docs/guides/clients.md describes them for all clients.
//!
//! The kernel detects a silent peer, whose machine has lost power or whose address has changed: it acknowledges
//! neither data nor keepalive probes. A slow peer does, so only the response timeout limits the wait for it.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub fn connect(address: &SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(address, timeout.min(CONNECT_TIMEOUT))?;
    socket.set_nodelay(true)?;
    set_timeout(&socket, timeout)?;
    #[cfg(target_os = "linux")]
    linux::limit_silence(&socket);
    set_keepalive(&socket, true);
    Ok(socket)
}

pub fn set_timeout(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))
}

/// Whether a timeout of this client has expired. On Unix, ETIMEDOUT means a lost connection instead.
pub fn is_timeout(error: &io::Error) -> bool {
    let is_lost = cfg!(unix) && error.raw_os_error().is_some();
    error.kind() == io::ErrorKind::WouldBlock || (error.kind() == io::ErrorKind::TimedOut && !is_lost)
}

#[cfg(target_os = "linux")]
pub use linux::set_keepalive;

#[cfg(not(target_os = "linux"))]
pub fn set_keepalive(_: &TcpStream, _: bool) {}

/// The standard library has no keepalive options. See tcp(7) for the constants.
#[cfg(target_os = "linux")]
mod linux {
    use std::net::TcpStream;
    use std::os::unix::io::AsRawFd;

    const SO_KEEPALIVE: (i32, i32) = (1, 9);
    const TCP_KEEPIDLE: (i32, i32) = (6, 4);
    const TCP_KEEPINTVL: (i32, i32) = (6, 5);
    const TCP_USER_TIMEOUT: (i32, i32) = (6, 18);

    extern "C" {
        fn setsockopt(fd: i32, level: i32, name: i32, value: *const i32, length: u32) -> i32;
    }

    fn set(socket: &TcpStream, (level, name): (i32, i32), value: i32) {
        // SAFETY: the descriptor is open, and the kernel only reads the four bytes of the value.
        unsafe { setsockopt(socket.as_raw_fd(), level, name, &value, 4) };
    }

    /// Fails the connection when its peer has been silent for 30 seconds.
    pub fn limit_silence(socket: &TcpStream) {
        set(socket, TCP_KEEPIDLE, 15);
        set(socket, TCP_KEEPINTVL, 5);
        set(socket, TCP_USER_TIMEOUT, 30_000);
    }

    pub fn set_keepalive(socket: &TcpStream, is_on: bool) {
        set(socket, SO_KEEPALIVE, is_on.into());
    }
}
