//! Makes one client call per input line and prints the result. Driven by clients.test.ts.

use std::time::Duration;

use muster::{connect, Code, Handle, Lease, Region};

fn main() -> muster::Result<()> {
    let mut machine = connect("127.0.0.1:9999")?;
    machine.sign_in(&std::env::var("MUSTER_API_KEY").unwrap_or_default())?;
    let seconds = std::env::var("TIMEOUT_SECONDS").unwrap_or_default();
    machine.set_timeout(Duration::from_secs(seconds.parse().unwrap_or(60)))?;
    let mut region = Handle(0);
    let persistent = Region {
        lease: Lease::Time(Duration::from_secs(600)),
        persist: true,
        replicas: 1,
        gpu: false,
        allow_untrusted: false,
    };
    let twice = Region {
        persist: false,
        replicas: 2,
        ..persistent
    };
    let on_gpu = Region {
        persist: false,
        gpu: true,
        ..persistent
    };
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let result = match line.split_once(' ').unwrap_or((&line, "")) {
            (word @ ("alloc" | "twice" | "gpu"), _) => {
                let options = match word {
                    "alloc" => persistent,
                    "twice" => twice,
                    _ => on_gpu,
                };
                machine.alloc(64, options).map(|handle| {
                    region = handle;
                    "ok".into()
                })
            }
            ("write", text) => machine
                .write(region, 0, text.as_bytes())
                .map(|()| "ok".into()),
            ("read", _) => {
                let mut text = [0; 5];
                machine
                    .read(region, 0, &mut text)
                    .map(|()| String::from_utf8_lossy(&text).into_owned())
            }
            _ => machine.add(region, 8, 1).map(|sum| sum.to_string()),
        };
        match result {
            Ok(result) => println!("{}", result),
            Err(error) => {
                eprintln!("{}", error);
                println!(
                    "{}",
                    if error.code == Code::NotFound {
                        "NOTFOUND".into()
                    } else {
                        format!("{:?}", error.code).to_uppercase()
                    }
                );
            }
        }
    }
    Ok(())
}
