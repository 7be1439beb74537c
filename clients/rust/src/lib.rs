//! Memory and processes on the machines of a Muster cluster; standard library only.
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

use link::Link;
pub use link::{Stream, Wrap};

/// Frames of remote memory, version 2: see docs/guides/remote-memory.md.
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
    pub const SPAWN: u8 = 0x30;
    pub const PROC_STATUS: u8 = 0x31;
    pub const PROC_KILL: u8 = 0x32;
    pub const PROC_STDOUT: u8 = 0x33;
    pub const PROC_STDERR: u8 = 0x34;
    pub const PROC_WAIT: u8 = 0x35;
}
/// Done twice, all else is as done once.
const HAPPENS_ONCE: [u8; 4] = [command::ALLOC, command::CAS, command::ADD, command::SPAWN];

/// Of a region on another machine, the one that is asked passes on no more at a time.
const PIECE_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);
/// After so many failures in a row the machine is left alone: for a second, then twice as long each time.
const FAILURES_MAX: u32 = 3;
const SHUT_SECONDS_MAX: u64 = 30;
/// Processes go on while nobody can be asked about them.
const UNREACHABLE: Duration = Duration::from_secs(600);

/// Why something was refused, or did not work.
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
    /// For people.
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
        let is_late = matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut);
        let code = if is_late { Code::Timeout } else { Code::Network };
        let text = if is_late { "no answer came in time".into() } else { error.to_string() };
        Error { code, text }
    }
}

/// Names a region or a process; its text is that of `muster mem list`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Handle(pub u64);

impl fmt::Display for Handle {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        write!(to, "{:016x}", self.0)
    }
}

/// When a region is freed by itself. All but the first need a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// With the connection, also when that is cut.
    Connection,
    Time(Duration),
    UntilFreed,
}

/// How memory is wanted. A `Lease` is enough where there is nothing else to say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Region {
    pub lease: Lease,
    /// It survives a reboot of its machine; not with `Lease::Connection`.
    pub persist: bool,
    /// How many machines have it: 2 let it survive the loss of one; not with `Lease::Connection`.
    pub replicas: u8,
    /// In the memory of an NVIDIA card, where most of it is free; not with `Lease::Connection`.
    pub gpu: bool,
}

impl From<Lease> for Region {
    fn from(lease: Lease) -> Region {
        Region { lease, persist: false, replicas: 1, gpu: false }
    }
}

/// What a process needs; 0: as usual.
#[derive(Clone, Copy, Debug, Default)]
pub struct Needs {
    pub memory_mb: u32,
    pub cpus: u32,
    pub gpus: u32,
    pub seconds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Pending,
    Running,
    /// With the exit code, where it has one.
    Ended(Option<i32>),
}

#[derive(Clone, Copy, Debug)]
pub enum Output {
    Stdout,
    Stderr,
}

/// The memory of the machine that this program runs on, e.g. `127.0.0.1:9999`.
pub fn connect(address: &str) -> Result<Machine> {
    Machine::open(address, None, None)
}

/// Any machine, with an API key. `wrap` speaks TLS on a new connection by the library of your choice: it trusts the CA
/// that `https://NODE:7443/ca.pem` gives, whatever the name of the machine is.
pub fn connect_tls(address: &str, api_key: &str, wrap: Box<Wrap>) -> Result<Machine> {
    Machine::open(address, Some(api_key), Some(wrap))
}

/// One machine, for one thread. When the connection is cut, the next call makes a new one.
pub struct Machine {
    address: String,
    key: Option<String>,
    wrap: Option<Box<Wrap>>,
    timeout: Duration,
    link: Option<Link>,
    failures: u32,
    shut_until: Option<Instant>,
}

impl Machine {
    fn open(address: &str, key: Option<&str>, wrap: Option<Box<Wrap>>) -> Result<Machine> {
        let mut made = Machine {
            address: address.into(),
            key: key.map(String::from),
            wrap,
            timeout: TIMEOUT,
            link: None,
            failures: 0,
            shut_until: None,
        };
        made.dial()?;
        Ok(made)
    }

    /// How long an answer may take; at first a minute. Then the call gives `Code::Timeout`.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<()> {
        self.timeout = timeout;
        match &self.link {
            Some(link) => Ok(link.set_timeout(timeout)?),
            None => Ok(()),
        }
    }

    /// Says who you are, by an API key: for processes, and for regions that outlive the connection.
    pub fn sign_in(&mut self, api_key: &str) -> Result<()> {
        self.ask(command::AUTH, 0, &[api_key.as_bytes()])?;
        self.key = Some(api_key.into());
        Ok(())
    }

    pub fn ping(&mut self) -> Result<()> {
        self.ask(command::PING, 0, &[]).map(drop)
    }

    /// Takes so many bytes of zeros.
    pub fn alloc(&mut self, size: u64, wanted: impl Into<Region>) -> Result<Handle> {
        let Region { lease, persist, replicas, gpu } = wanted.into();
        let (seconds, kind) = match lease {
            Lease::Connection => (0, 0),
            Lease::Time(time) => (time.as_secs().clamp(1, u32::MAX.into()) as u32, 1),
            Lease::UntilFreed => (0, 2),
        };
        let asked = [
            &size.to_be_bytes()[..],
            &seconds.to_be_bytes(),
            &[kind, persist.into(), if replicas > 1 { replicas } else { 0 }, gpu.into()],
        ];
        Ok(Handle(self.ask(command::ALLOC, 0, &asked)?.0))
    }

    /// The lease stays as it is; what is added is zero.
    pub fn resize(&mut self, region: Handle, size: u64) -> Result<()> {
        self.ask(command::REALLOC, region.0, &[&size.to_be_bytes(), &[0, 0, 0, 0, 255, 0, 0, 0]]).map(drop)
    }

    /// Ends a region, and wipes it.
    pub fn free(&mut self, region: Handle) -> Result<()> {
        self.ask(command::FREE, region.0, &[]).map(drop)
    }

    /// Lets somebody else (`key:ci`, `user:anna`) read, write, do both, or nothing any more.
    pub fn grant(&mut self, region: Handle, grantee: &str, reads: bool, writes: bool) -> Result<()> {
        let rights = u8::from(reads) | u8::from(writes) << 1;
        self.ask(command::GRANT, region.0, &[&[rights], grantee.as_bytes()]).map(drop)
    }

    /// Any length. Nothing is written past the end.
    pub fn write(&mut self, region: Handle, offset: u64, data: &[u8]) -> Result<()> {
        let mut at = offset;
        for piece in data.chunks(PIECE_BYTES) {
            self.ask(command::WRITE, region.0, &[&at.to_be_bytes(), piece])?;
            at += piece.len() as u64;
        }
        Ok(())
    }

    /// Fills `data` with what is there.
    pub fn read(&mut self, region: Handle, offset: u64, data: &mut [u8]) -> Result<()> {
        let mut at = offset;
        for piece in data.chunks_mut(PIECE_BYTES) {
            let length = (piece.len() as u32).to_be_bytes();
            let (_, answer) = self.ask(command::READ, region.0, &[&at.to_be_bytes(), &length])?;
            if answer.len() != piece.len() {
                return Err(nonsense());
            }
            piece.copy_from_slice(&answer);
            at += piece.len() as u64;
        }
        Ok(())
    }

    /// The size of a region.
    pub fn size(&mut self, region: Handle) -> Result<u64> {
        let (_, facts) = self.ask(command::STAT, region.0, &[])?;
        number(facts.get(8..16))
    }

    /// Replaces the 8 bytes there, a big-endian number, if they are what is expected; gives what was there.
    pub fn swap(&mut self, region: Handle, offset: u64, expected: u64, new: u64) -> Result<u64> {
        let words = [offset.to_be_bytes(), expected.to_be_bytes(), new.to_be_bytes()];
        number(Some(&self.ask(command::CAS, region.0, &[&words.concat()])?.1))
    }

    /// Adds to the 8 bytes there, a big-endian number; gives the sum.
    pub fn add(&mut self, region: Handle, offset: u64, delta: i64) -> Result<u64> {
        let words = [offset.to_be_bytes(), delta.to_be_bytes()];
        number(Some(&self.ask(command::ADD, region.0, &[&words.concat()])?.1))
    }

    /// Starts a program on a machine with room for it. It outlives the connection.
    pub fn spawn(&mut self, command: &[&str], needs: Needs) -> Result<Handle> {
        let numbers = [needs.memory_mb, needs.cpus, needs.gpus, needs.seconds].map(u32::to_be_bytes);
        let words: String = command.iter().flat_map(|word| [word, "\0"]).collect();
        Ok(Handle(self.ask(command::SPAWN, 0, &[&numbers.concat(), words.as_bytes()])?.0))
    }

    pub fn state(&mut self, process: Handle) -> Result<State> {
        state(&self.ask(command::PROC_STATUS, process.0, &[])?.1)
    }

    /// Waits for its end. The exit code; `None`: it has none, because it was killed.
    pub fn wait(&mut self, process: Handle) -> Result<Option<i32>> {
        let wait_ms = (self.timeout / 2).as_millis().min(60_000) as u32;
        loop {
            let (_, answer) = self.ask_patiently(command::PROC_WAIT, process.0, &[&wait_ms.to_be_bytes()])?;
            if let State::Ended(code) = state(&answer)? {
                return Ok(code);
            }
        }
    }

    pub fn kill(&mut self, process: Handle) -> Result<()> {
        self.ask(command::PROC_KILL, process.0, &[]).map(drop)
    }

    /// What it has written from `offset` on, waiting for more. Empty: that was all.
    pub fn output(&mut self, process: Handle, output: Output, offset: u64, length: u32) -> Result<Vec<u8>> {
        let command = match output {
            Output::Stdout => command::PROC_STDOUT,
            Output::Stderr => command::PROC_STDERR,
        };
        let asked = [&offset.to_be_bytes()[..], &length.to_be_bytes()];
        loop {
            let (_, mut answer) = self.ask_patiently(command, process.0, &asked)?;
            if answer.len() != 1 || answer[0] == 0 {
                answer.drain(..answer.len().min(1));
                return Ok(answer);
            }
            sleep(Duration::from_millis(50));
        }
    }

    /// Asks again while the node restarts: processes go on.
    fn ask_patiently(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> Result<(u64, Vec<u8>)> {
        let begun = Instant::now();
        loop {
            match self.ask(command, handle, parts) {
                Err(Error { code: Code::Network | Code::Timeout, .. }) if begun.elapsed() < UNREACHABLE => {
                    sleep(Duration::from_millis(200));
                }
                done => return done,
            }
        }
    }

    /// On a connection that works, and once more where it was cut and that does no harm.
    fn ask(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> Result<(u64, Vec<u8>)> {
        if self.link.as_ref().map_or(false, Link::is_cut) {
            self.link = None;
        }
        let first = self.ask_once(command, handle, parts);
        let was_cut = self.link.is_none() && matches!(first, Err(Error { code: Code::Network, .. }));
        if !was_cut || HAPPENS_ONCE.contains(&command) {
            return first;
        }
        match self.ask_once(command, handle, parts) {
            // The first one was heard.
            Err(Error { code: Code::NotFound, .. }) if command == command::FREE => Ok((handle, Vec::new())),
            second => second,
        }
    }

    fn ask_once(&mut self, command: u8, handle: u64, parts: &[&[u8]]) -> Result<(u64, Vec<u8>)> {
        if self.link.is_none() {
            self.dial()?;
        }
        let answered = match &mut self.link {
            Some(link) => link.exchange(command, handle, parts),
            None => return Err(nonsense()),
        };
        match answered {
            Ok(answer) => {
                self.failures = 0;
                answer
            }
            Err(error) => Err(self.failed(error)),
        }
    }

    fn dial(&mut self) -> Result<()> {
        if self.shut_until.map_or(false, |until| Instant::now() < until) {
            return Err(Error { code: Code::Network, text: "the machine does not answer: try later".into() });
        }
        let mut dialled = self.dial_once();
        if matches!(&dialled, Err(error) if Error::from(io::Error::from(error.kind())).code == Code::Network) {
            // It was cut before anything was asked: to try again does no harm, whatever is asked next.
            dialled = self.dial_once();
        }
        match dialled {
            Ok(link) => {
                self.link = Some(link?);
                Ok(())
            }
            Err(error) => Err(self.failed(error)),
        }
    }

    fn dial_once(&self) -> io::Result<Result<Link>> {
        let mut link = Link::open(&self.address, self.timeout, self.wrap.as_deref())?;
        if let Some(key) = &self.key {
            if let Err(refusal) = link.exchange(command::AUTH, 0, &[key.as_bytes()])? {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(link))
    }

    /// The stream is at an unknown place: what is asked next needs a new one.
    fn failed(&mut self, error: io::Error) -> Error {
        self.link = None;
        self.failures += 1;
        if self.failures >= FAILURES_MAX {
            let seconds = (1 << (self.failures - FAILURES_MAX).min(5)).min(SHUT_SECONDS_MAX);
            self.shut_until = Some(Instant::now() + Duration::from_secs(seconds));
        }
        error.into()
    }
}

fn nonsense() -> Error {
    Error { code: Code::Network, text: "the answer makes no sense: is this a Muster node?".into() }
}

fn number(bytes: Option<&[u8]>) -> Result<u64> {
    let word = bytes.and_then(|it| it.try_into().ok()).ok_or_else(nonsense)?;
    Ok(u64::from_be_bytes(word))
}

fn state(answer: &[u8]) -> Result<State> {
    let code = answer.get(4..8).and_then(|it| it.try_into().ok()).ok_or_else(nonsense)?;
    Ok(match answer[0] {
        0 => State::Pending,
        1 => State::Running,
        _ => State::Ended(Some(i32::from_be_bytes(code)).filter(|code| *code != -1)),
    })
}
