//! S3's error responses.

use bytes::Bytes;
use http::Response;

/// The HTTP status and S3's error code.
pub struct Error(pub u16, pub &'static str);

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn response(self) -> http::Result<Response<Bytes>> {
        let Self(status, code) = self;
        let body =
            format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>{code}</Code></Error>");
        Response::builder().status(status).body(body.into())
    }
}
