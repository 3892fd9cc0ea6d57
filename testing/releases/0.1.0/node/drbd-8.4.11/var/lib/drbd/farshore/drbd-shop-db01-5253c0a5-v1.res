global { usage-count no; cmd-timeout-short 30; }

resource "drbd-shop-db01-5253c0a5-v1" {
    options { on-no-data-accessible suspend-io; }
    disk { on-io-error detach; c-fill-target 1M; c-min-rate 4096k; c-max-rate 4194304k; }
    net {
        protocol C;
        cram-hmac-alg sha256;
        shared-secret "c3a514ca4e1e5ab1a02b2b3caad532e0c5e04adbb81d572d2a1763ac1edd";
        after-sb-0pri disconnect;
        after-sb-1pri disconnect;
        after-sb-2pri disconnect;
        rr-conflict disconnect;
        ping-int 10;
        ping-timeout 5;
        connect-int 10;
        timeout 60;
        verify-alg "crc32c";
        csums-alg "sha256";
    }
    on "east" {
        address ipv4 10.2.0.1:7001;
        volume 0 { device minor 1001; disk "/dev/lab/pvc-fab4b501-d834-458b-9a4e-f78bc19adab5"; meta-disk "/dev/lab/pvc-20331dd5-99b1-4282-8c0a-3b7b6a9c2181"; }
    }
    on "west" {
        address ipv4 10.3.0.1:7001;
        volume 0 { device minor 1001; disk "/dev/lab/pvc-fab4b501-d834-458b-9a4e-f78bc19adab5"; meta-disk "/dev/lab/pvc-20331dd5-99b1-4282-8c0a-3b7b6a9c2181"; }
    }
}
