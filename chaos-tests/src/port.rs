//! TCP ports that stay a test's own while the server at them has yet to start, or is down.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use tokio::net::TcpSocket;

/// A port, on every address of this machine, that the kernel gives to nobody else until this is dropped.
///
/// A port that was merely free a moment ago is soon that of another test, or the source of somebody's connection. Here a socket is bound
/// to it and never listens: Linux then picks it neither for port 0 nor for a connection, refuses who connects, and lets a server listen
/// there that sets `SO_REUSEADDR` (socket(7)), as those of Rust, Java, Go and Twisted do.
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
    fn its_server_comes_and_goes_and_nobody_answers_in_between() {
        let port = Port::reserve().unwrap();
        for _ in 0..2 {
            assert_eq!(TcpStream::connect(port.on_loopback()).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(port.on_loopback()).unwrap();
            TcpStream::connect(port.on_loopback()).unwrap();
        }
    }

    #[test]
    fn nobody_who_asks_for_any_port_gets_one_that_is_reserved() {
        // Linux picks among some 7,000: were these free, it would hit them seventy times.
        let reserved = Port::reserve_many(100).unwrap();
        for _ in 0..5_000 {
            let given = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
            assert!(reserved.iter().all(|port| port.on_loopback() != given), "{given} was given away");
        }
    }
}
