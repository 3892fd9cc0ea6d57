//! The front end. It is looked up by name among the embedded files, so no path reaches the file system.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::LazyLock;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};

use crate::error::{ApiError, Result};
use crate::headers::takes_gzip;

/// What to say when [`has_front_end`] is false.
pub const BUILD_FRONT_END: &str = "this program was built without the console's pages. The programs and images of a release have them. Or build them in a clone of the repository (Node.js 26 or newer), then build the program there. Run: npm --prefix ui ci && npm --prefix ui run build";
const INDEX: &str = "index.html";

#[derive(rust_embed::RustEmbed)]
#[folder = "pages/site"]
#[allow_missing = true]
struct Site;

/// Each file with gzip.
static PACKED: LazyLock<BTreeMap<String, Bytes>> = LazyLock::new(|| {
    let pack = |name: &str| {
        let mut packer = GzEncoder::new(Vec::new(), Compression::default());
        packer.write_all(&Site::get(name)?.data).ok()?;
        Some((name.to_owned(), packer.finish().ok()?.into()))
    };
    Site::iter().filter_map(|name| pack(&name)).collect()
});

/// Whether the pages were built before this program was.
pub fn has_front_end() -> bool {
    Site::get(INDEX).is_some()
}

pub async fn serve(request: Request) -> Result<Response> {
    let path = request.uri().path().trim_start_matches('/');
    let unknown =
        || ApiError::not_found("Not found. The API is described at /api/v1/openapi.json.");
    let name = match path {
        _ if path.starts_with("api/") || !request.method().is_safe() => return Err(unknown()),
        _ if path.starts_with("assets/") => path,
        // The page knows its own routes.
        _ if has_front_end() => INDEX,
        _ => {
            return Err(ApiError::unavailable(format!(
                "Only the API is served: {BUILD_FRONT_END}"
            )));
        }
    };
    let file = Site::get(name).ok_or_else(unknown)?;
    let content = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("md") => "text/plain; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    };
    // The name of an asset holds a hash of it.
    let cache = if name == INDEX {
        "no-store"
    } else {
        "public, max-age=31536000, immutable"
    };
    let headers = [
        (CONTENT_TYPE, content),
        (CACHE_CONTROL, cache),
        (VARY, "accept-encoding"),
    ];
    Ok(
        match PACKED.get(name).filter(|_| takes_gzip(request.headers())) {
            Some(packed) => (headers, [(CONTENT_ENCODING, "gzip")], packed.clone()).into_response(),
            None => (headers, file.data).into_response(),
        },
    )
}
