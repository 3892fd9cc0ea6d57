use std::time::Duration;

use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::site::{pass, store};

const MINUTE: Duration = Duration::from_secs(60);

fn bucket(style: UrlStyle) -> (Bucket, Credentials) {
    (
        Bucket::new("http://s3.test".parse().unwrap(), style, "bucket", "lab").unwrap(),
        Credentials::new("user", "secret"),
    )
}

async fn get(client: &kube::Client, url: &str) -> String {
    let response = client
        .send(http::Request::get(url).body(Vec::new().into()).unwrap())
        .await
        .unwrap();
    String::from_utf8_lossy(&response.into_body().collect_bytes().await.unwrap()).into()
}

#[tokio::test(start_paused = true)]
async fn a_signature_holds_for_one_request_and_expires_by_the_servers_clock() {
    let (s3, now) = store();
    let client = s3.client();
    s3.put("bucket", "a key", "content");
    for (bucket, user) in [UrlStyle::Path, UrlStyle::VirtualHost].map(bucket) {
        let url = bucket
            .get_object(Some(&user), "a key")
            .sign_with_time(MINUTE, &now().to_string().parse().unwrap())
            .to_string();
        assert_eq!(get(&client, &url).await, "content");
        assert!(
            get(&client, &url.replace("key", "other"))
                .await
                .contains("SignatureDoesNotMatch")
        );
        assert!(
            get(&client, &url.replace("=user", "=other"))
                .await
                .contains("InvalidAccessKeyId")
        );
        pass(61).await;
        assert!(get(&client, &url).await.contains("AccessDenied"));
    }
    assert!(
        get(&client, "http://s3.test/bucket/a%20key")
            .await
            .contains("AccessDenied")
    );
}

#[tokio::test(start_paused = true)]
async fn a_listing_comes_in_pages_and_names_each_directory_once() {
    let ((s3, now), (bucket, user)) = (store(), bucket(UrlStyle::Path));
    for key in ["a/1", "a/2", "b/1", "b/2", "c"] {
        s3.put("bucket", key, "");
    }
    let mut list = bucket.list_objects_v2(Some(&user));
    list.with_delimiter("/");
    list.with_max_keys(2);
    let first = ListObjectsV2::parse_response(
        &get(
            &s3.client(),
            list.sign_with_time(MINUTE, &now().to_string().parse().unwrap())
                .as_str(),
        )
        .await,
    )
    .unwrap();
    assert_eq!(
        first
            .common_prefixes
            .iter()
            .map(|common| &common.prefix)
            .collect::<Vec<_>>(),
        ["a/", "b/"]
    );
    list.with_continuation_token(first.next_continuation_token.unwrap());
    let last = ListObjectsV2::parse_response(
        &get(
            &s3.client(),
            list.sign_with_time(MINUTE, &now().to_string().parse().unwrap())
                .as_str(),
        )
        .await,
    )
    .unwrap();
    assert_eq!(
        (
            &*last.contents[0].key,
            last.common_prefixes.len(),
            last.next_continuation_token
        ),
        ("c", 0, None)
    );
}

#[tokio::test(start_paused = true)]
async fn a_locked_bucket_takes_only_an_upload_with_the_right_checksum() {
    let ((s3, now), (bucket, user)) = (store(), bucket(UrlStyle::Path));
    s3.lock_bucket("bucket");
    let put = bucket.put_object(Some(&user), "key");
    let url = put.sign_with_time(MINUTE, &now().to_string().parse().unwrap());
    for (checksum, status) in [
        (None, 400),
        (Some("1B2M2Y8AsgTpgAmY7PhCfg=="), 400),
        (Some("SfaKXIST7CwL9ImCHCH8Ow=="), 200),
    ] {
        let mut request = http::Request::put(url.as_str());
        if let Some(checksum) = checksum {
            request = request.header("content-md5", checksum);
        }
        let request = request.body(b"hi".to_vec().into()).unwrap();
        assert_eq!(s3.client().send(request).await.unwrap().status(), status);
    }
}

#[tokio::test]
async fn the_port_answers_unless_the_server_is_down() {
    let ((s3, now), (bucket, user)) = (store(), bucket(UrlStyle::Path));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(s3.serve(listener, Default::default()));
    let url = bucket
        .put_object(Some(&user), "key")
        .sign_with_time(60 * MINUTE, &now().to_string().parse().unwrap());
    let request = format!(
        "PUT {}?{} HTTP/1.1\r\nhost: s3.test\r\ncontent-length: 2\r\nconnection: close\r\n\r\nhi",
        url.path(),
        url.query().unwrap()
    );
    for down in [true, false] {
        s3.set_down(down);
        let (mut stream, mut answer) = (TcpStream::connect(address).await.unwrap(), String::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer.lines().next(), (!down).then_some("HTTP/1.1 200 OK"));
        assert_eq!(s3.object("bucket", "key"), (!down).then(|| "hi".into()));
    }
}
