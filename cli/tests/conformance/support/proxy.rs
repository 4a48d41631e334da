//! A proxy that lets a test see, change, delay and cut what passes it.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::Result;

/// Bytes on their way through the proxy.
pub struct Piece<'p> {
    /// Whether the server sent them.
    pub is_answer: bool,
    /// How many bytes went before them on this connection, in this direction.
    pub offset: usize,
    pub bytes: &'p mut [u8],
}

/// Starts a proxy for the server at `url`, and returns its own URL. If `pass` returns false, it cuts the connection.
pub fn start(
    url: &str,
    pass: impl Fn(Piece<'_>) -> bool + Send + Sync + 'static,
) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own = format!("http://{}", listener.local_addr()?);
    let (address, pass) = (url.trim_start_matches("http://").to_owned(), Arc::new(pass));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&address) else { continue };
            let ends = Arc::new([client, server]);
            for is_answer in [false, true] {
                let (ends, pass) = (Arc::clone(&ends), Arc::clone(&pass));
                std::thread::spawn(move || {
                    let [mut from, mut to] =
                        [is_answer, !is_answer].map(|end| &ends[usize::from(end)]);
                    let (mut buffer, mut offset) = (vec![0; 32 << 10], 0);
                    while let Ok(len @ 1..) = from.read(&mut buffer)
                        && pass(Piece { is_answer, offset, bytes: &mut buffer[..len] })
                        && to.write_all(&buffer[..len]).is_ok()
                    {
                        offset += len;
                    }
                    // The other direction may have closed them already.
                    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
                });
            }
        }
    });
    Ok(own)
}
