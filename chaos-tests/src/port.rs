//! TCP ports that stay reserved for a test while its server has not started yet or is down.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use tokio::net::TcpSocket;

/// A port, on every address of this machine, that the kernel does not hand out until this is dropped.
///
/// A port that was merely free a moment ago may soon be taken by another test or as a source port. So a socket is bound
/// to it and never listens. Linux then picks it neither for port 0 nor as a source port, and refuses connections to it.
/// A server can still listen there if it sets `SO_REUSEADDR` (socket(7)), as those of Rust, Java, Go and Twisted do.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _bound: TcpSocket,
}

impl Port {
    /// # Errors
    /// When no port or no file descriptor is left.
    pub fn reserve() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
        Ok(Self { number: socket.local_addr()?.port(), _bound: socket })
    }

    /// # Errors
    /// Those of [`Self::reserve`].
    pub fn reserve_many(count: usize) -> io::Result<Vec<Self>> {
        (0..count).map(|_| Self::reserve()).collect()
    }

    pub fn number(&self) -> u16 {
        self.number
    }

    pub fn on_loopback(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.number).into()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_server_can_restart_on_the_port_and_connections_are_refused_in_between() {
        let port = Port::reserve().unwrap();
        for _ in 0..2 {
            assert_eq!(TcpStream::connect(port.on_loopback()).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(port.on_loopback()).unwrap();
            TcpStream::connect(port.on_loopback()).unwrap();
        }
    }

    #[test]
    fn binding_port_zero_never_gets_a_reserved_port() {
        // Linux picks among about 7,000 ports, so it would hit these 70 times if they were free.
        let reserved = Port::reserve_many(100).unwrap();
        for _ in 0..5_000 {
            let given = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
            assert!(reserved.iter().all(|port| port.on_loopback() != given), "{given} was handed out");
        }
    }
}
