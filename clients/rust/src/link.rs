//! A connection to a memory server, and the framing of requests and responses.

use super::*;

const MAGIC: u32 = 0xe7e7_e7e7;
const HEADER_BYTES: usize = 24;
const PAYLOAD_BYTES_MAX: usize = 16 << 20;
const ERROR: u8 = 0xff;

/// A byte stream to a memory server, such as a TLS session.
pub trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}
/// Wraps a new TCP connection in TLS. Returns the session, and the server's verified certificate in DER.
pub type Wrap = dyn Fn(TcpStream) -> io::Result<(Box<dyn Stream>, Vec<u8>)> + Send;

/// One connection, with at most one request in flight.
pub struct Link {
    socket: TcpStream,
    stream: Box<dyn Stream>,
    certificate: Option<Vec<u8>>,
    request: u32,
}

impl Link {
    pub fn open(address: &str, timeout: Duration, wrap: Option<&Wrap>) -> io::Result<Link> {
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name did not resolve");
        for resolved in address.to_socket_addrs()? {
            match socket::connect(&resolved, timeout) {
                Ok(socket) => {
                    let plain = socket.try_clone()?;
                    let (stream, certificate) = match wrap {
                        Some(wrap) => wrap(plain).map(|(stream, certificate)| (stream, Some(certificate)))?,
                        None => (Box::new(plain) as Box<dyn Stream>, None),
                    };
                    return Ok(Link { socket, stream, certificate, request: 0 });
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        socket::set_timeout(&self.socket, timeout)
    }

    /// Call only while no request is in flight: a readable socket then means that the server closed it.
    pub fn is_closed(&self) -> bool {
        let is_idle = self.socket.set_nonblocking(true).is_ok()
            && matches!(self.socket.peek(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        !is_idle || self.socket.set_nonblocking(false).is_err()
    }

    /// Returns the response's handle and payload. The outer error is an I/O failure, the inner one a server error.
    pub fn exchange(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> io::Result<Result<(u64, Vec<u8>)>> {
        if command != crate::command::AUTH {
            return self.round_trip(command, handle, parts);
        }
        // Every request passes here, so no caller can send the key itself.
        let ticket = crate::ticket::derive(&parts.concat(), self.certificate.as_deref())?;
        self.round_trip(command, handle, &[&ticket])
    }

    fn round_trip(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> io::Result<Result<(u64, Vec<u8>)>> {
        self.request = self.request.wrapping_add(1);
        // An idle connection sends no probes, so that its regions survive a short outage of the network.
        socket::set_keepalive(&self.socket, true);
        self.stream.write_all(&frame(command, handle, self.request, parts))?;
        self.stream.flush()?;

        let mut head = [0; HEADER_BYTES];
        self.stream.read_exact(&mut head)?;
        let word = |at: usize| u32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let length = word(16) as usize;
        if word(0) != MAGIC || word(20) != self.request || length > PAYLOAD_BYTES_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "malformed response; check that the server is a Muster node",
            ));
        }
        let mut payload = vec![0; length];
        self.stream.read_exact(&mut payload)?;
        socket::set_keepalive(&self.socket, false);
        if head[5] != ERROR {
            return Ok(Ok(((word(8) as u64) << 32 | word(12) as u64, payload)));
        }
        Ok(Err(decode_error(&payload)))
    }
}

pub fn frame(command: u8, handle: u64, request: u32, parts: &[&[u8]]) -> Vec<u8> {
    let size: usize = parts.iter().map(|part| part.len()).sum();
    let mut frame = Vec::with_capacity(HEADER_BYTES + size);
    frame.extend(MAGIC.to_be_bytes());
    frame.extend([2, command, 0, 0]);
    frame.extend(handle.to_be_bytes());
    frame.extend((size as u32).to_be_bytes());
    frame.extend(request.to_be_bytes());
    for part in parts {
        frame.extend_from_slice(part);
    }
    frame
}

/// Removes the first of several responses, and returns its payload or its error. Returns `None` if it is truncated.
pub fn take_response<'a>(responses: &mut &'a [u8]) -> Option<Result<&'a [u8]>> {
    let size = u32::from_be_bytes(responses.get(16..20)?.try_into().ok()?) as usize;
    let payload = responses.get(HEADER_BYTES..)?.get(..size)?;
    let is_error = responses[5] == ERROR;
    *responses = &responses[HEADER_BYTES + size..];
    Some(if is_error { Err(decode_error(payload)) } else { Ok(payload) })
}

fn decode_error(payload: &[u8]) -> Error {
    let code = payload.get(..4).map_or(0, |it| i32::from_be_bytes([it[0], it[1], it[2], it[3]]));
    let text = String::from_utf8_lossy(payload.get(6..).unwrap_or_default()).into_owned();
    Error { code: Code::of(code), text }
}
