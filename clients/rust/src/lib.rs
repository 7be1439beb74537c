//! A client for remote memory and remote processes in a Muster cluster. It has no dependencies.
//!
//! ```no_run
//! # fn main() -> muster::Result<()> {
//! let mut machine = muster::connect("127.0.0.1:9999")?;
//! let p = machine.alloc(1024, muster::Lease::Connection)?;
//! machine.write(p, 0, b"hello")?;
//! # Ok(())
//! # }
//! ```

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::thread::sleep;
use std::time::{Duration, Instant};

mod link;
mod socket;
mod ticket;

use link::Link;
pub use link::{Stream, Wrap};

/// Commands of the remote memory protocol, version 2. See docs/reference/memory-protocol.md.
mod command {
    pub const PING: u8 = 0x01;
    pub const AUTH: u8 = 0x0f;
    pub const ALLOC: u8 = 0x10;
    pub const FREE: u8 = 0x11;
    pub const REALLOC: u8 = 0x12;
    pub const GRANT: u8 = 0x13;
    pub const WRITE: u8 = 0x20;
    pub const READ: u8 = 0x21;
    pub const CAS: u8 = 0x22;
    pub const ADD: u8 = 0x23;
    pub const STAT: u8 = 0x24;
    pub const BATCH: u8 = 0x25;
    pub const SPAWN: u8 = 0x30;
    pub const PROC_STATUS: u8 = 0x31;
    pub const PROC_KILL: u8 = 0x32;
    pub const PROC_STDOUT: u8 = 0x33;
    pub const PROC_STDERR: u8 = 0x34;
    pub const PROC_WAIT: u8 = 0x35;
    pub const NODE_LIST: u8 = 0x43;
}
/// All other commands are idempotent and may be retried.
const NON_IDEMPOTENT: [u8; 5] = [command::ALLOC, command::CAS, command::ADD, command::BATCH, command::SPAWN];

/// The most that a node forwards in one request for a region on another node.
const CHUNK_BYTES: usize = 1 << 20;
const BATCH_BYTES_MAX: usize = 64 << 10;
const SELECTOR_BYTES_MAX: usize = 512;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Circuit breaker: after this many consecutive failures, calls fail fast for 1 s, doubling each time.
const FAILURES_MAX: u32 = 3;
const BACKOFF_SECONDS_MAX: u64 = 30;
/// How long process calls keep retrying. Processes keep running while the node is unreachable.
const UNREACHABLE: Duration = Duration::from_secs(600);

/// The cause of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Code {
    NoMemory,
    Invalid,
    Corrupt,
    Overflow,
    Network,
    Timeout,
    NotFound,
    Denied,
    Quota,
    Busy,
    Other(i32),
}

impl Code {
    fn of(number: i32) -> Code {
        match number {
            -1 => Code::NoMemory,
            -2 => Code::Invalid,
            -3 => Code::Corrupt,
            -4 => Code::Overflow,
            -5 => Code::Network,
            -6 => Code::Timeout,
            -7 => Code::NotFound,
            -8 => Code::Denied,
            -9 => Code::Quota,
            -10 => Code::Busy,
            other => Code::Other(other),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: Code,
    /// A human-readable message.
    pub text: String,
}
pub type Result<T> = std::result::Result<T, Error>;

impl fmt::Display for Error {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        write!(to, "{}", self.text)
    }
}
impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        let timed_out = socket::is_timeout(&error);
        let code = if timed_out { Code::Timeout } else { Code::Network };
        let text = if timed_out { "timed out waiting for a response".into() } else { error.to_string() };
        Error { code, text }
    }
}

/// Identifies a region or a process. It is displayed in the same format as in `muster mem list`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Handle(pub u64);

impl fmt::Display for Handle {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        write!(to, "{:016x}", self.0)
    }
}

/// Determines when a region is freed automatically. All variants except `Connection` require an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// The region is freed when the connection is closed or lost.
    Connection,
    Time(Duration),
    UntilFreed,
}

/// Allocation options. A `Lease` converts into a `Region` with default options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Region {
    pub lease: Lease,
    /// Makes the region survive a reboot of its node. Not allowed with `Lease::Connection`.
    pub persist: bool,
    /// With 2 replicas, the region survives the loss of a node. Not allowed with `Lease::Connection`.
    pub replicas: u8,
    /// Allocates on the NVIDIA GPU with the most free memory. Requires an API key.
    pub gpu: bool,
    /// Also uses untrusted nodes, which can read and change the region. Has no effect with 2 replicas.
    pub allow_untrusted: bool,
}

impl From<Lease> for Region {
    fn from(lease: Lease) -> Region {
        Region { lease, persist: false, replicas: 1, gpu: false, allow_untrusted: false }
    }
}

/// One operation of a batch. The fields are the arguments of the `Machine` method of that name.
#[derive(Clone, Copy, Debug)]
pub enum Op<'a> {
    Read { offset: u64, length: u32 },
    Write { offset: u64, data: &'a [u8] },
    Add { offset: u64, delta: i64 },
    Swap { offset: u64, expected: u64, new: u64 },
}

/// The result of a successful `Op`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Data(Vec<u8>),
    Written,
    /// The new value after `Add`, or the previous value after `Swap`.
    Value(u64),
}

/// An online node that lends memory. `cpus` and `gpus` are what it offers to tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryNode {
    pub id: String,
    pub name: String,
    pub host: String,
    pub port: u16,
    pub lent_bytes: u64,
    pub free_bytes: u64,
    pub cpus: u32,
    pub gpus: u32,
    pub trusted: bool,
}

/// Resource requests and time limit of a process. 0 selects the default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resources {
    pub memory_mb: u32,
    pub cpus: u32,
    pub gpus: u32,
    pub seconds: u32,
    /// Lets the process run on an untrusted node.
    pub allow_untrusted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Pending,
    Running,
    /// Holds the exit code, if the process has one.
    Ended(Option<i32>),
}

#[derive(Clone, Copy, Debug)]
pub enum Output {
    Stdout,
    Stderr,
}

/// Connects to the local node's memory server, such as `127.0.0.1:9999`.
pub fn connect(address: &str) -> Result<Machine> {
    Machine::open(address, None, None)
}

/// Connects to any node with an API key. `wrap` sets up TLS on each new connection, using a library of your choice.
/// It must trust the CA served at `https://NODE:7443/ca.pem` and must not verify the host name.
pub fn connect_tls(address: &str, api_key: &str, wrap: Box<Wrap>) -> Result<Machine> {
    Machine::open(address, Some(api_key), Some(wrap))
}

/// A client for one node, used by one thread at a time. If the connection is lost, the next call reconnects.
pub struct Machine {
    address: String,
    key: Option<String>,
    wrap: Option<Box<Wrap>>,
    timeout: Duration,
    link: Option<Link>,
    failures: u32,
    retry_at: Option<Instant>,
}

impl Machine {
    fn open(address: &str, key: Option<&str>, wrap: Option<Box<Wrap>>) -> Result<Machine> {
        let mut machine = Machine {
            address: address.into(),
            key: key.map(String::from),
            wrap,
            timeout: TIMEOUT,
            link: None,
            failures: 0,
            retry_at: None,
        };
        machine.dial()?;
        Ok(machine)
    }

    /// Sets the response timeout (default: one minute), after which a call fails with `Code::Timeout`.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<()> {
        self.timeout = timeout;
        match &self.link {
            Some(link) => Ok(link.set_timeout(timeout)?),
            None => Ok(()),
        }
    }

    /// Authenticates with an API key. Required for processes and for regions that outlive the connection.
    pub fn sign_in(&mut self, api_key: &str) -> Result<()> {
        self.request(command::AUTH, 0, &[api_key.trim().as_bytes()])?;
        self.key = Some(api_key.into());
        Ok(())
    }

    pub fn ping(&mut self) -> Result<()> {
        self.request(command::PING, 0, &[]).map(drop)
    }

    /// Allocates a zero-filled region of `size` bytes on the connected node.
    pub fn alloc(&mut self, size: u64, options: impl Into<Region>) -> Result<Handle> {
        self.allocate(size, options.into(), &[])
    }

    /// Allocates on the node with the most free memory among those that match a node selector, such as `cpus>=4`
    /// or `nas`. An empty selector matches every node.
    pub fn alloc_on(&mut self, selector: &str, size: u64, options: impl Into<Region>) -> Result<Handle> {
        if selector.len() > SELECTOR_BYTES_MAX || selector.contains('\0') {
            return Err(Error {
                code: Code::Invalid,
                text: "a node selector may have at most 512 bytes and no NUL".into(),
            });
        }
        let any_gpu = [0xff; 2];
        self.allocate(size, options.into(), &[&any_gpu, selector.as_bytes(), &[0]].concat())
    }

    fn allocate(&mut self, size: u64, options: Region, placement: &[u8]) -> Result<Handle> {
        let Region { lease, persist, replicas, gpu, allow_untrusted } = options;
        let flags = u8::from(gpu) | (u8::from(allow_untrusted) << 1) | (u8::from(!placement.is_empty()) << 2);
        let (seconds, kind) = match lease {
            Lease::Connection => (0, 0),
            Lease::Time(time) => (time.as_secs().clamp(1, u32::MAX.into()) as u32, 1),
            Lease::UntilFreed => (0, 2),
        };
        let payload = [
            &size.to_be_bytes()[..],
            &seconds.to_be_bytes(),
            &[kind, persist.into(), if replicas > 1 { replicas } else { 0 }, flags],
            placement,
        ];
        Ok(Handle(self.request(command::ALLOC, 0, &payload)?.0))
    }

    /// Changes a region's size and keeps its lease. Added bytes are zero.
    pub fn resize(&mut self, region: Handle, size: u64) -> Result<()> {
        self.request(command::REALLOC, region.0, &[&size.to_be_bytes(), &[0, 0, 0, 0, 255, 0, 0, 0]]).map(drop)
    }

    /// Frees a region and wipes its contents.
    pub fn free(&mut self, region: Handle) -> Result<()> {
        self.request(command::FREE, region.0, &[]).map(drop)
    }

    /// Sets the access of a grantee such as `key:ci` or `user:anna`. Passing `false` twice revokes it.
    pub fn grant(&mut self, region: Handle, grantee: &str, reads: bool, writes: bool) -> Result<()> {
        let rights = u8::from(reads) | u8::from(writes) << 1;
        self.request(command::GRANT, region.0, &[&[rights], grantee.as_bytes()]).map(drop)
    }

    /// Writes `data` at `offset`, in chunks of 1 MiB. A chunk that would extend past the end is rejected.
    pub fn write(&mut self, region: Handle, offset: u64, data: &[u8]) -> Result<()> {
        let mut at = offset;
        for chunk in data.chunks(CHUNK_BYTES) {
            self.request(command::WRITE, region.0, &[&at.to_be_bytes(), chunk])?;
            at += chunk.len() as u64;
        }
        Ok(())
    }

    /// Fills `data` with the region's contents, starting at `offset`.
    pub fn read(&mut self, region: Handle, offset: u64, data: &mut [u8]) -> Result<()> {
        let mut at = offset;
        for chunk in data.chunks_mut(CHUNK_BYTES) {
            let length = (chunk.len() as u32).to_be_bytes();
            let (_, response) = self.request(command::READ, region.0, &[&at.to_be_bytes(), &length])?;
            if response.len() != chunk.len() {
                return Err(malformed_response());
            }
            chunk.copy_from_slice(&response);
            at += chunk.len() as u64;
        }
        Ok(())
    }

    /// Returns the size of a region in bytes.
    pub fn size(&mut self, region: Handle) -> Result<u64> {
        let (_, info) = self.request(command::STAT, region.0, &[])?;
        number(info.get(8..16))
    }

    /// Atomic compare-and-swap on the big-endian `u64` at `offset`. Returns the previous value.
    pub fn swap(&mut self, region: Handle, offset: u64, expected: u64, new: u64) -> Result<u64> {
        let words = [offset.to_be_bytes(), expected.to_be_bytes(), new.to_be_bytes()];
        number(Some(&self.request(command::CAS, region.0, &[&words.concat()])?.1))
    }

    /// Atomically adds `delta` to the big-endian `u64` at `offset` and returns the new value.
    pub fn add(&mut self, region: Handle, offset: u64, delta: i64) -> Result<u64> {
        let words = [offset.to_be_bytes(), delta.to_be_bytes()];
        number(Some(&self.request(command::ADD, region.0, &[&words.concat()])?.1))
    }

    /// Runs operations on one region in order, in one round trip and without interleaving other clients. Returns
    /// one result for each. A failed operation does not stop or undo the others.
    pub fn batch(&mut self, region: Handle, ops: &[Op]) -> Result<Vec<Result<Reply>>> {
        let frame =
            |command, offset: u64, rest: &[u8]| link::frame(command, region.0, 0, &[&offset.to_be_bytes(), rest]);
        let encode = |op: &Op| match *op {
            Op::Read { offset, length } => frame(command::READ, offset, &length.to_be_bytes()),
            Op::Write { offset, data } => frame(command::WRITE, offset, data),
            Op::Add { offset, delta } => frame(command::ADD, offset, &delta.to_be_bytes()),
            Op::Swap { offset, expected, new } => {
                frame(command::CAS, offset, &[expected.to_be_bytes(), new.to_be_bytes()].concat())
            }
        };
        let frames: Vec<u8> = ops.iter().flat_map(encode).collect();
        if frames.len() > BATCH_BYTES_MAX {
            let text = format!("the batch has {} bytes of requests, and the limit is {BATCH_BYTES_MAX}", frames.len());
            return Err(Error { code: Code::Invalid, text });
        }
        let (_, responses) = self.request(command::BATCH, region.0, &[&frames])?;
        let mut rest = &responses[..];
        let decode = |op: &Op| {
            let response = link::take_response(&mut rest).ok_or_else(malformed_response)?;
            Ok(response.and_then(|payload| match op {
                Op::Read { .. } => Ok(Reply::Data(payload.to_vec())),
                Op::Write { .. } => Ok(Reply::Written),
                Op::Add { .. } | Op::Swap { .. } => number(Some(payload)).map(Reply::Value),
            }))
        };
        ops.iter().map(decode).collect()
    }

    /// Lists the online nodes that lend memory, with their free memory. Requires an API key.
    pub fn memory_nodes(&mut self) -> Result<Vec<MemoryNode>> {
        let (_, response) = self.request(command::NODE_LIST, 0, &[])?;
        let mut rest = &response[..];
        let mut nodes = Vec::new();
        while !rest.is_empty() {
            nodes.push(take_node(&mut rest).ok_or_else(malformed_response)?);
        }
        Ok(nodes)
    }

    /// Starts a process on a node with enough free resources. The process outlives the connection.
    pub fn spawn(&mut self, command: &[&str], resources: Resources) -> Result<Handle> {
        let flags_and_gpus = (u32::from(resources.allow_untrusted) << 17) | resources.gpus.min(0xffff);
        let numbers = [resources.memory_mb, resources.cpus, flags_and_gpus, resources.seconds].map(u32::to_be_bytes);
        let words: String = command.iter().flat_map(|word| [word, "\0"]).collect();
        Ok(Handle(self.request(command::SPAWN, 0, &[&numbers.concat(), words.as_bytes()])?.0))
    }

    pub fn state(&mut self, process: Handle) -> Result<State> {
        state(&self.request(command::PROC_STATUS, process.0, &[])?.1)
    }

    /// Waits for a process to finish and returns its exit code, or `None` if it was killed.
    pub fn wait(&mut self, process: Handle) -> Result<Option<i32>> {
        let wait_ms = (self.timeout / 2).as_millis().min(60_000) as u32;
        loop {
            let (_, response) = self.request_with_retry(command::PROC_WAIT, process.0, &[&wait_ms.to_be_bytes()])?;
            if let State::Ended(code) = state(&response)? {
                return Ok(code);
            }
        }
    }

    pub fn kill(&mut self, process: Handle) -> Result<()> {
        self.request(command::PROC_KILL, process.0, &[]).map(drop)
    }

    /// Reads a process's output from `offset`, blocking until some is available. Returns no bytes at the end.
    pub fn output(&mut self, process: Handle, output: Output, offset: u64, length: u32) -> Result<Vec<u8>> {
        let command = match output {
            Output::Stdout => command::PROC_STDOUT,
            Output::Stderr => command::PROC_STDERR,
        };
        let payload = [&offset.to_be_bytes()[..], &length.to_be_bytes()];
        loop {
            let (_, mut response) = self.request_with_retry(command, process.0, &payload)?;
            if response.len() != 1 || response[0] == 0 {
                response.drain(..response.len().min(1));
                return Ok(response);
            }
            sleep(Duration::from_millis(50));
        }
    }

    /// Retries while the node is unreachable, because processes keep running during a restart.
    fn request_with_retry(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> Result<(u64, Vec<u8>)> {
        let begun = Instant::now();
        loop {
            match self.request(command, handle, parts) {
                Err(Error { code: Code::Network | Code::Timeout, .. }) if begun.elapsed() < UNREACHABLE => {
                    sleep(Duration::from_millis(200));
                }
                done => return done,
            }
        }
    }

    /// Sends a request, reconnecting first if necessary. Retries an idempotent command once after a lost connection.
    fn request(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> Result<(u64, Vec<u8>)> {
        if self.link.as_ref().map_or(false, Link::is_closed) {
            self.link = None;
        }
        let first = self.request_once(command, handle, parts);
        let was_lost = self.link.is_none() && matches!(first, Err(Error { code: Code::Network, .. }));
        if !was_lost || NON_IDEMPOTENT.contains(&command) {
            return first;
        }
        match self.request_once(command, handle, parts) {
            // The first attempt succeeded.
            Err(Error { code: Code::NotFound, .. }) if command == command::FREE => Ok((handle, Vec::new())),
            second => second,
        }
    }

    fn request_once(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> Result<(u64, Vec<u8>)> {
        if self.link.is_none() {
            self.dial()?;
        }
        let result = match &mut self.link {
            Some(link) => link.exchange(command, handle, parts),
            None => return Err(malformed_response()),
        };
        match result {
            Ok(response) => {
                self.failures = 0;
                response
            }
            Err(error) => Err(self.record_failure(error)),
        }
    }

    fn dial(&mut self) -> Result<()> {
        if self.retry_at.map_or(false, |until| Instant::now() < until) {
            return Err(Error { code: Code::Network, text: "the node is not responding; retry later".into() });
        }
        let mut dialled = self.dial_once();
        if matches!(&dialled, Err(error) if !socket::is_timeout(error)) {
            // No request has been sent yet, so a retry is always safe.
            dialled = self.dial_once();
        }
        match dialled {
            Ok(link) => {
                self.link = Some(link?);
                Ok(())
            }
            Err(error) => Err(self.record_failure(error)),
        }
    }

    fn dial_once(&self) -> io::Result<Result<Link>> {
        let mut link = Link::open(&self.address, self.timeout, self.wrap.as_deref())?;
        if let Some(key) = &self.key {
            if let Err(rejection) = link.exchange(command::AUTH, 0, &[key.trim().as_bytes()])? {
                return Ok(Err(rejection));
            }
        }
        Ok(Ok(link))
    }

    /// Drops the connection, whose stream position is now unknown, and counts a failure.
    fn record_failure(&mut self, error: io::Error) -> Error {
        self.link = None;
        self.failures += 1;
        if self.failures >= FAILURES_MAX {
            let seconds = (1 << (self.failures - FAILURES_MAX).min(5)).min(BACKOFF_SECONDS_MAX);
            self.retry_at = Some(Instant::now() + Duration::from_secs(seconds));
        }
        error.into()
    }
}

fn malformed_response() -> Error {
    Error { code: Code::Network, text: "malformed response; check that the server is a Muster node".into() }
}

fn number(bytes: Option<&[u8]>) -> Result<u64> {
    let word = bytes.and_then(|it| it.try_into().ok()).ok_or_else(malformed_response)?;
    Ok(u64::from_be_bytes(word))
}

/// Removes the first entry of a node list. Returns `None` if it is truncated.
fn take_node(entries: &mut &[u8]) -> Option<MemoryNode> {
    let fixed = entries.get(..35)?;
    let field = |at: usize, length| fixed[at..at + length].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    let mut parts = entries[35..].splitn(4, |byte| *byte == 0);
    let mut text = || parts.next().map(|part| String::from_utf8_lossy(part).into_owned());
    let node = MemoryNode {
        id: text()?,
        name: text()?,
        host: text()?,
        port: field(32, 2) as u16,
        lent_bytes: field(0, 8),
        free_bytes: field(8, 8),
        cpus: field(24, 4) as u32,
        gpus: field(28, 4) as u32,
        trusted: fixed[34] != 0,
    };
    *entries = parts.next()?;
    Some(node)
}

fn state(response: &[u8]) -> Result<State> {
    let code = response.get(4..8).and_then(|it| it.try_into().ok()).ok_or_else(malformed_response)?;
    Ok(match response[0] {
        0 => State::Pending,
        1 => State::Running,
        _ => State::Ended(Some(i32::from_be_bytes(code)).filter(|code| *code != -1)),
    })
}
