global { usage-count no; cmd-timeout-short 30; }

resource "drbd-shop-web01-eafd67c6" {
    options { auto-promote no; on-no-data-accessible suspend-io; }
    disk { on-io-error detach; al-extents 6007; c-plan-ahead 20; c-fill-target 1M; c-min-rate 4096k; c-max-rate 4194304k; }
    net {
        protocol C;
        max-buffers 8000;
        max-epoch-size 8000;
        cram-hmac-alg sha256;
        shared-secret "f6ca6a1c58a5a6cff30a24c53dbdfad66c11e06932220234c35cff48b8fe";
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
        address ipv4 10.2.0.1:7002;
        volume 0 { device minor 1002; disk "/dev/lab/pvc-e2520932-5b99-413c-8aed-82654641d8d4"; meta-disk "/dev/lab/pvc-1c96923a-0ca3-4136-875b-26edad5e6a8d"; }
    }
    on "west" {
        node-id 1;
        address ipv4 10.3.0.2:7002;
        volume 0 { device minor 1002; disk "/dev/lab/pvc-e2520932-5b99-413c-8aed-82654641d8d4"; meta-disk "/dev/lab/pvc-1c96923a-0ca3-4136-875b-26edad5e6a8d"; }
    }
    connection-mesh { hosts "east" "west"; }
}
