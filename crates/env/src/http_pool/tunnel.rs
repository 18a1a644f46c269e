//! Talks to an HTTP proxy: connects to it, and has it open a tunnel for TLS.

use bytes::Bytes;
use futures::FutureExt;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{Request, StatusCode};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use super::proxies::Proxy;
use super::{TransportError, address_of, start_tls};
use crate::real::HttpsDialer;
use crate::{Class, Env, Io, run};

impl Proxy {
    /// Opens a connection to the proxy itself.
    pub(super) async fn connect(&self, env: &Env) -> Result<Box<dyn Io>, TransportError> {
        let address = address_of(self.target.uri());
        let connected = env.net.connect_plain(&address).await;
        let io = connected.map_err(|error| TransportError::network(&self.name(), &error))?.io;
        if self.target.uri().scheme_str() != Some("https") {
            return Ok(io);
        }
        // A CA that the user has named is that of the server behind the proxy.
        let https = run(&*env.work, Class::Scan, || HttpsDialer::new(None)).await;
        let secured = match https {
            Ok(https) => start_tls(&https, io, &address, &self.name()).await,
            Err(error) => Err(TransportError::tls(&self.name(), error)),
        };
        secured.map_err(|error| match error {
            TransportError::Tls(text) => {
                TransportError::Proxy(format!("{text}; add the proxy's CA to those of the system, or use http://"))
            }
            other => other,
        })
    }

    /// Turns a connection to the proxy into one to the server at `to`, which is `host:port`.
    pub(super) async fn tunnel(&self, io: Box<dyn Io>, to: &str) -> Result<Box<dyn Io>, TransportError> {
        let broken = |error: hyper::Error| TransportError::network(&self.name(), &error);
        let request = Request::connect(to).header(HOST, to).body(Empty::<Bytes>::new());
        let mut request = request.map_err(|error| TransportError::network(to, &error))?;
        self.authorize(&mut request);
        let (mut sender, connection) = http1::handshake(TokioIo::new(io)).await.map_err(broken)?;
        let opening = async {
            let answer = sender.send_request(request).await.map_err(broken)?;
            if !answer.status().is_success() {
                return Err(self.refusal(answer.status(), to));
            }
            hyper::upgrade::on(answer).await.map_err(broken)
        };
        // An error of the connection also fails the request, unless its answer has come and says more.
        let driving = connection.with_upgrades().map(|_| Ok(())).boxed();
        let (tunnel, ()) = futures::try_join!(opening, driving)?;
        Ok(Box::new(TokioIo::new(tunnel)))
    }

    /// Adds the credentials to a request that the proxy reads.
    pub(super) fn authorize<B>(&self, request: &mut Request<B>) {
        if let Some(credentials) = self.target.basic_auth() {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
    }

    /// Interprets a status that comes from the proxy, and not from the server at `to`.
    pub(super) fn refusal(&self, status: StatusCode, to: &str) -> TransportError {
        let text = format!("{} answers {status} for {to}", self.name());
        match status.as_u16() {
            408 | 429 | 500 | 502..=504 => TransportError::Network(text),
            401 | 407 => TransportError::Proxy(format!("{text}: put a valid user and password into its URL")),
            _ => TransportError::Proxy(format!("{text}: allow this address there, or add the host to NO_PROXY")),
        }
    }

    fn name(&self) -> String {
        format!("the proxy {} ({})", address_of(self.target.uri()), self.variable)
    }
}
