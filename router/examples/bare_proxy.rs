//! The least that a proxy on hyper does, for `scripts/bench-router`: no table, headers, timeouts, retries or log.
//!
//! `bare_proxy LISTEN BACKEND`. Each client gets its own connection to the backend, so there is no pool either.

use std::cell::RefCell;
use std::error::Error;
use std::net::SocketAddr;

use hyper::service::service_fn;
use hyper::{client, server};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

/// The same allocator as `pm`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "local")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [listen, backend] = &arguments[..] else {
        return Err("usage: bare_proxy LISTEN BACKEND".into());
    };
    let listener = TcpListener::bind(listen).await?;
    let backend = backend.parse()?;

    loop {
        let (visitor, _) = listener.accept().await?;
        // The load generator reports failed requests.
        tokio::task::spawn_local(forward(visitor, backend));
    }
}

async fn forward(visitor: TcpStream, backend: SocketAddr) -> Result<(), Box<dyn Error>> {
    let backend = TcpStream::connect(backend).await?;
    visitor.set_nodelay(true)?;
    backend.set_nodelay(true)?;
    let (sender, connection) = client::conn::http1::handshake(TokioIo::new(backend)).await?;
    tokio::task::spawn_local(connection);

    let sender = RefCell::new(sender);
    let service = service_fn(|request| sender.borrow_mut().send_request(request));
    Ok(server::conn::http1::Builder::new().serve_connection(TokioIo::new(visitor), service).await?)
}
