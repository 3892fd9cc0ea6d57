global { usage-count no; cmd-timeout-short 30; }

resource "drbd-shop-web01-92ddac24" {
    options { on-no-data-accessible suspend-io; }
    disk { on-io-error detach; al-extents 6007; resync-rate 40M; c-plan-ahead 20; c-fill-target 4M; c-min-rate 40960k; c-max-rate 4194304k; }
    net {
        protocol C;
        max-buffers 8000;
        max-epoch-size 8000;
        cram-hmac-alg sha256;
        shared-secret "720aa162e02a1b09d4e36139769f7ea6f3ce24300b4d52a4a2bcd7e7d330";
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
        address ipv4 10.2.0.1:7002;
        volume 0 { device minor 1002; disk "/dev/lab/pvc-20331dd5-99b1-4282-8c0a-3b7b6a9c2181"; meta-disk "/dev/lab/pvc-942a7e83-3fc9-4823-b208-2028f6e04347"; }
    }
    on "west" {
        address ipv4 10.3.0.2:7002;
        volume 0 { device minor 1002; disk "/dev/lab/pvc-20331dd5-99b1-4282-8c0a-3b7b6a9c2181"; meta-disk "/dev/lab/pvc-942a7e83-3fc9-4823-b208-2028f6e04347"; }
    }
}
