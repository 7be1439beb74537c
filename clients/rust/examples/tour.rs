//! A tour of the Rust client. The end-to-end tests run it against a real cluster and check its output.

use muster::{connect, Lease, Op, Output, Resources, Result};

fn main() -> Result<()> {
    let mut machine = connect("127.0.0.1:9999")?;
    machine.sign_in(&std::env::var("MUSTER_API_KEY").unwrap_or_default())?;
    let p = machine.alloc(1024, Lease::Connection)?;
    machine.write(p, 16, b"hello")?;
    let mut text = [0; 5];
    machine.read(p, 16, &mut text)?;
    println!("{}", String::from_utf8_lossy(&text));
    machine.add(p, 0, 5)?;
    println!("{} {}", machine.add(p, 0, -2)?, machine.swap(p, 0, 3, 9)?);
    println!("{:?}", machine.write(p, 1020, b"too long").map_err(|error| error.code));

    let large: Vec<u8> = (0..20u32 << 20).map(|number| (number * 7 + (number >> 9)) as u8).collect();
    let mut read = vec![0; large.len()];
    machine.resize(p, large.len() as u64)?;
    machine.write(p, 0, &large)?;
    machine.read(p, 0, &mut read)?;
    println!("{} {}", read == large, machine.size(p)? >> 20);
    println!("{:?} {:?}", machine.free(p), machine.free(p).map_err(|error| error.code));

    let nodes = machine.memory_nodes()?;
    let p = machine.alloc_on(&nodes[0].name, 64, Lease::Connection)?;
    let ops = [
        Op::Write { offset: 8, data: b"hi" },
        Op::Add { offset: 0, delta: 7 },
        Op::Swap { offset: 0, expected: 7, new: 1 },
        Op::Add { offset: 64, delta: 1 },
        Op::Read { offset: 8, length: 2 },
    ];
    let replies: Vec<_> = machine.batch(p, &ops)?.into_iter().map(|it| it.map_err(|error| error.code)).collect();
    println!("{} {} {} {:?}", nodes.len(), nodes[0].name, nodes[0].free_bytes > 0, replies);

    let process = machine.spawn(&["sh", "-c", "echo yes; exit 3"], Resources::default())?;
    let code = machine.wait(process)?;
    print!("{:?} {}", code, String::from_utf8_lossy(&machine.output(process, Output::Stdout, 0, 100)?));
    Ok(())
}
