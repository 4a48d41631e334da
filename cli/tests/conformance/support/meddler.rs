//! A proxy for HTTP that lets a test answer some requests in the place of the server.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::Result;

/// A request with its whole body.
#[derive(Clone)]
pub struct Request {
    /// Such as `PUT /bucket/key?partNumber=1`.
    pub line: String,
    headers: Vec<String>,
    pub body: Vec<u8>,
    server: String,
}

impl Request {
    /// Whether the name of a header begins with `name`, in lower case.
    pub fn has(&self, name: &str) -> bool {
        self.header(name).is_some()
    }

    /// The line of the header `name`, in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().map(String::as_str).find(|line| line.to_lowercase().starts_with(name))
    }

    /// Whether it makes an object appear.
    pub fn creates(&self) -> bool {
        (self.line.starts_with("PUT ") && !self.line.contains('?'))
            || (self.line.starts_with("POST ") && self.line.contains("uploadId="))
    }

    /// The same request without the header `name`, in lower case.
    pub fn without(&self, name: &str) -> Self {
        let mut request = self.clone();
        request.headers.retain(|header| !header.to_lowercase().starts_with(name));
        request
    }

    /// Returns the server's answer.
    pub fn pass(&self) -> io::Result<Vec<u8>> {
        let (mut server, mut answer) = (TcpStream::connect(&self.server)?, Vec::new());
        let head =
            format!("{} HTTP/1.1\r\n{}Connection: close\r\n\r\n", self.line, self.headers.concat());
        let sent = server.write_all(&[head.as_bytes(), &self.body].concat());
        let received = server.read_to_end(&mut answer);

        // A server that refuses a request without reading its body resets the connection after
        // the answer.
        if answer.is_empty() {
            sent?;
            received?;
        }
        Ok(answer)
    }

    /// Returns an error as S3 writes it. `headers` end with a line break.
    pub fn refuse(&self, status: u16, code: &str, headers: &str) -> io::Result<Vec<u8>> {
        let body = format!(
            "<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>The proxy says no.</Message></Error>"
        );
        let head = format!(
            "HTTP/1.1 {status} No\r\n{headers}Connection: close\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        Ok(if self.line.starts_with("HEAD ") { head } else { head + &body }.into_bytes())
    }
}

/// Starts a proxy for the server at `url`, and returns its own URL. Each connection gets one answer.
pub fn start(
    url: &str,
    answer: impl Fn(&Request) -> io::Result<Vec<u8>> + Send + Sync + 'static,
) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own = format!("http://{}", listener.local_addr()?);
    let (server, answer) = (url.trim_start_matches("http://").to_owned(), Arc::new(answer));
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (server, answer) = (server.clone(), Arc::clone(&answer));
            std::thread::spawn(move || client.write_all(&answer(&read(&client, server)?)?));
        }
    });
    Ok(own)
}

fn read(client: &TcpStream, server: String) -> io::Result<Request> {
    let (mut reader, mut lines) = (BufReader::new(client), Vec::new());
    while lines.last().is_none_or(|line| line != "\r\n") {
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        lines.push(line);
    }
    let length = lines
        .iter()
        .find_map(|line| line.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let line = lines[0].replace(" HTTP/1.1\r\n", "");
    Ok(Request { line, headers: lines[1..lines.len() - 1].to_vec(), body, server })
}
