//! The simulated Velero and its S3 server, on embedded API servers.

use farshore_apiserver::{ApiServer, Options};
use farshore_velero_sim::{S3, Velero};

use super::bucket::{ACCESS_KEY, Bucket, SECRET_KEY};
use super::cluster::Cluster;
use super::story::Setup;

pub struct Simulated {
    bucket: Bucket,
    clusters: u64,
}

impl Simulated {
    pub fn new() -> Self {
        let now = Options::default().now;
        let store = S3::new(now.clone());
        store.add_user(ACCESS_KEY, SECRET_KEY);
        store.create_bucket("bucket");
        let client = store.client();
        Self {
            bucket: Bucket { client, now },
            clusters: 0,
        }
    }
}

impl Setup for Simulated {
    fn bucket(&self) -> Bucket {
        self.bucket.clone()
    }

    async fn new_cluster(&mut self) -> Cluster {
        self.clusters += 1;
        let server = ApiServer::new(Options {
            now: self.bucket.now.clone(),
            seed: self.clusters,
            ..Options::default()
        });
        Cluster(kube::Client::new(
            server.service(Some(&server.admin_token())),
            "default",
        ))
    }

    fn start_server(&mut self, simulator: &Velero) {
        simulator.restart_server();
    }
}
