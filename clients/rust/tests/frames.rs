//! Checks each call's request frame and response decoding against the shared fixtures. Needs no cluster.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use muster::{connect, connect_tls, Code, Handle, Lease, Output, Region, Resources, State, Stream};

const FRAMES: &str = include_str!("../../../src/apps/memory/model/fixtures/frames.json");
const REGION: Handle = Handle(0x0102_0304_0506_0708);

fn load_frame(name: &str) -> Vec<u8> {
    let entry = FRAMES.split("\"name\": ").find(|entry| entry.starts_with(&format!("\"{}\"", name)));
    let digits = entry.and_then(|entry| entry.split('"').nth(5)).unwrap_or_else(|| panic!("no frame {}", name));
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn reconnects_if_the_connection_is_lost_before_the_first_request() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = thread::spawn(move || {
        drop(listener.accept().unwrap());
        let mut stream = listener.accept().unwrap().0;
        let mut sent = load_frame("AUTH 7");
        stream.read_exact(&mut sent).unwrap();
        let mut response = load_frame("OK 7 to ALLOC");
        response[20..24].copy_from_slice(&sent[20..24]);
        stream.write_all(&response).unwrap();
    });
    // Pass the bytes through instead of using TLS.
    let wrap = |socket| Ok((Box::new(socket) as Box<dyn Stream>, Vec::new()));
    assert!(connect_tls(&address, "mk1_a_b_c", Box::new(wrap)).is_ok());
    server.join().unwrap();
}

#[test]
fn every_call() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (responses, next_response) = channel::<Vec<u8>>();
    let (record, sent) = channel();
    thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        for mut response in next_response {
            let mut frame = vec![0; 24];
            stream.read_exact(&mut frame).unwrap();
            frame.resize(24 + u32::from_be_bytes(frame[16..20].try_into().unwrap()) as usize, 0);
            stream.read_exact(&mut frame[24..]).unwrap();
            // Echo the request ID, then normalise it to match the fixture.
            response[20..24].copy_from_slice(&frame[20..24]);
            frame[20..24].copy_from_slice(&7u32.to_be_bytes());
            record.send(frame).unwrap();
            stream.write_all(&response).unwrap();
        }
    });
    let mut machine = connect(&address).unwrap();
    let mut text = [0; 5];

    macro_rules! check {
        ($request:expr, $response:expr, $call:expr, $result:expr) => {
            responses.send(load_frame($response)).unwrap();
            assert_eq!($call, $result, "{}", $request);
            assert_eq!(sent.recv().unwrap(), load_frame($request), "{}", $request);
        };
    }
    let empty_ok = "OK 7 to ALLOC";
    let three = "OK 7 to PROC_WAIT: failed, exit code 3";
    let minute = Resources { memory_mb: 64, seconds: 60, ..Resources::default() };
    check!("PING 7", empty_ok, machine.ping(), Ok(()));
    check!("AUTH 7", empty_ok, machine.sign_in("mk1_a_b_c"), Ok(()));
    check!("ALLOC 7: 2048 bytes, no expiry", empty_ok, machine.alloc(2048, Lease::UntilFreed), Ok(REGION));
    let persistent = Region { persist: true, ..Lease::UntilFreed.into() };
    let replicated = Region { persist: false, replicas: 2, ..persistent };
    check!("ALLOC 7: 2048 bytes, persistent", empty_ok, machine.alloc(2048, persistent), Ok(REGION));
    check!("ALLOC 7: 2048 bytes, 2 replicas", empty_ok, machine.alloc(2048, replicated), Ok(REGION));
    let on_gpu = Region { persist: false, gpu: true, ..persistent };
    check!("ALLOC 7: 2048 bytes, GPU memory", empty_ok, machine.alloc(2048, on_gpu), Ok(REGION));
    check!("REALLOC 7: 2048 bytes, lease unchanged", empty_ok, machine.resize(REGION, 2048), Ok(()));
    check!("GRANT 7: read access for user:anna", empty_ok, machine.grant(REGION, "user:anna", true, false), Ok(()));
    check!("WRITE 7: hello at 16", empty_ok, machine.write(REGION, 16, b"hello"), Ok(()));
    check!("READ 7: 5 bytes at 16", "OK 7 to READ: hello", machine.read(REGION, 16, &mut text), Ok(()));
    assert_eq!(&text, b"hello");
    check!("CAS 7: expect 1, set 2 at 8", "OK 7 to ADD: value 1", machine.swap(REGION, 8, 1, 2), Ok(1));
    check!("ADD 7: -1 at 8", "OK 7 to ADD: value 1", machine.add(REGION, 8, -1), Ok(1));
    check!("STAT 7 of a region", "OK 7 to STAT of a region", machine.size(REGION), Ok(1024));
    let echo = "SPAWN 7: echo hello, 64 MiB, 60 s timeout";
    check!(echo, empty_ok, machine.spawn(&["echo", "hello"], minute), Ok(REGION));
    check!("PROC_STATUS 7", three, machine.state(REGION), Ok(State::Ended(Some(3))));
    check!("PROC_WAIT 7: 30 s timeout", three, machine.wait(REGION), Ok(Some(3)));
    check!("PROC_KILL 7", empty_ok, machine.kill(REGION), Ok(()));
    let more = "OK 7 to PROC_STDOUT: hello, stream still open";
    let output = machine.set_timeout(Duration::from_secs(60));
    assert_eq!(output, Ok(()));
    check!(
        "PROC_STDOUT 7: up to 100 bytes at 5",
        more,
        machine.output(REGION, Output::Stdout, 5, 100),
        Ok(b"hello".to_vec())
    );
    responses.send(load_frame("ERROR 7: DENIED")).unwrap();
    let error = machine.free(REGION).unwrap_err();
    assert_eq!((error.code, error.text.as_str()), (Code::Denied, "not yours"));
    assert_eq!(sent.recv().unwrap(), load_frame("FREE 7"));
}
