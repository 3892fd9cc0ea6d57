global { usage-count no; cmd-timeout-short 30; }

resource "drbd-shop-web01-6d9cb685" {
    options { auto-promote no; on-no-data-accessible suspend-io; }
    disk { on-io-error detach; c-fill-target 1M; c-min-rate 4096k; c-max-rate 4194304k; }
    net {
        protocol C;
        cram-hmac-alg sha256;
        shared-secret "db7ff30373b4f794d718dfdefed5b254ceacc213855974f73875e1450efa";
        after-sb-0pri disconnect;
        after-sb-1pri disconnect;
        after-sb-2pri disconnect;
        rr-conflict retry-connect;
        ping-int 10;
        ping-timeout 5;
        connect-int 10;
        timeout 60;
        verify-alg "crc32c";
        csums-alg "sha256";
    }
    on "east" {
        node-id 0;
        address ipv4 10.2.0.2:7002;
        volume 0 { device minor 1002; disk "/dev/lab/pvc-20d00c70-63c0-41ae-afa9-5792658bea85"; meta-disk "/dev/lab/pvc-e4cb5427-70ce-4566-84d4-7b6389776eb3"; }
    }
    on "west" {
        node-id 1;
        address ipv4 10.3.0.2:7002;
        volume 0 { device minor 1002; disk "/dev/lab/pvc-20d00c70-63c0-41ae-afa9-5792658bea85"; meta-disk "/dev/lab/pvc-e4cb5427-70ce-4566-84d4-7b6389776eb3"; }
    }
    connection-mesh { hosts "east" "west"; }
}
