//! A store with a private CA, on loopback.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_apiserver::Tls;
use farshore_runtime::s3::{Bucket, Location, Settings};
use farshore_runtime::{CancellationToken, Connector};
use tokio::net::TcpListener;

use crate::support;

#[tokio::test]
async fn only_a_missing_or_wrong_ca_is_blamed_on_its_field() {
    // Any server will do for the handshake.
    let (server, listener) = (
        support::server(),
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let [(tls, own), (_, other)] = [(); 2].map(|()| Tls::self_signed(&["127.0.0.1"]).unwrap());
    tokio::spawn(server.serve_tls(listener, tls, CancellationToken::new()));
    let mut process = support::process(&server, "a");
    process.connector = Connector::network();
    let frame = support::frame(&process);
    let error = async |authority: String| {
        let at = Location {
            endpoint: endpoint.clone(),
            region: "r".into(),
            bucket: "b".into(),
            virtual_host: false,
            keys: ["id".into(), "secret".into()],
            authority: Some(authority),
        };
        let settings = Settings {
            endpoint: "url",
            region: "region",
            bucket: "name",
            authority: "caField",
            keys: "keys".into(),
        };
        let listed = async {
            Bucket::open_with(&frame, &at, settings)
                .await?
                .exists()
                .await
        };
        listed.await.unwrap_err()
    };
    let encoded = |pem: &str| BASE64_STANDARD.encode(pem);
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (authority, told) in [
        (encoded(&other), "invalid peer certificate"),
        (encoded("rubbish"), "holds no certificate"),
        (encoded(broken), "holds no certificate"),
        (own.clone(), "in base64"),
    ] {
        let said = error(authority).await;
        assert!(
            [told, "caField", &endpoint]
                .iter()
                .all(|part| said.contains(part)),
            "{said}"
        );
    }
    let said = error(encoded(&format!("{other}{own}"))).await;
    assert!(
        said.contains("the store answers 40") && !said.contains("caField"),
        "{said}"
    );
}
