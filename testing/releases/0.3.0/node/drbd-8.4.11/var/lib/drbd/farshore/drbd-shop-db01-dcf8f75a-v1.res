global { usage-count no; cmd-timeout-short 30; }

resource "drbd-shop-db01-dcf8f75a-v1" {
    options { on-no-data-accessible suspend-io; }
    disk { on-io-error detach; al-extents 6007; resync-rate 40M; c-plan-ahead 20; c-fill-target 4M; c-min-rate 40960k; c-max-rate 4194304k; }
    net {
        protocol C;
        max-buffers 8000;
        max-epoch-size 8000;
        cram-hmac-alg sha256;
        shared-secret "e039ee2c670fffc26cc2af6043d229e3e9ac5b7169a22cbfec779b67d387";
        after-sb-0pri disconnect;
        after-sb-1pri disconnect;
        after-sb-2pri disconnect;
        rr-conflict disconnect;
        ping-int 10;
        ping-timeout 5;
        connect-int 10;
        timeout 60;
        verify-alg "crc32c";
        csums-alg "xxhash64";
    }
    on "east" {
        address ipv4 10.2.0.1:7001;
        volume 0 { device minor 1001; disk "/dev/lab/pvc-92acd5a5-4b44-442d-947e-806a68a822e0"; meta-disk "/dev/lab/pvc-9d127764-527e-4a6e-89c8-18f054907e7f"; }
    }
    on "west" {
        address ipv4 10.3.0.1:7001;
        volume 0 { device minor 1001; disk "/dev/lab/pvc-92acd5a5-4b44-442d-947e-806a68a822e0"; meta-disk "/dev/lab/pvc-9d127764-527e-4a6e-89c8-18f054907e7f"; }
    }
}
