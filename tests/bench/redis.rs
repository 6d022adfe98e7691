//! Runs Redis (Debian's redis-server) as one process that syncs its log on every write.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use tempfile::TempDir;

use crate::fault::Fault;
use crate::process::{Process, find_program, free_ports};
use crate::row::Context;

pub struct Redis {
    pub process: Process,
    pub address: SocketAddr,
    _dir: TempDir,
}

impl Redis {
    /// Starts a server on an empty directory, without waiting for it.
    pub fn start(context: &Context) -> Result<Self, Fault> {
        let program = find_program("redis-server", "redis-server")?;
        let [port] = free_ports::<1>()?;
        let dir = context.temp_dir("redis-")?;
        let port_text = port.to_string();
        let args = [
            "--bind",
            "127.0.0.1",
            "--port",
            &port_text,
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
            "--save",
            "",
        ];
        Ok(Redis {
            process: Process::start(dir.path(), "redis", &program, args)?,
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            _dir: dir,
        })
    }

    /// Waits until the server responds to PING.
    pub fn wait_until_ready(&mut self) -> Result<(), Fault> {
        let address = self.address;
        self.process.wait_for("it answers", |_| {
            let mut stream = TcpStream::connect(address).ok()?;
            stream.write_all(b"PING\r\n").ok()?;
            let mut answer = [0; 7];
            stream.read_exact(&mut answer).ok()?;
            (&answer == b"+PONG\r\n").then_some(())
        })
    }
}
