global { usage-count no; cmd-timeout-short 30; }

resource "drbd-shop-db01-ce71189d" {
    options { on-no-data-accessible suspend-io; }
    disk { on-io-error detach; al-extents 6007; c-plan-ahead 20; c-fill-target 1M; c-min-rate 4096k; c-max-rate 4194304k; }
    net {
        protocol C;
        max-buffers 8000;
        max-epoch-size 8000;
        cram-hmac-alg sha256;
        shared-secret "ec35a9ec4c1fb509837f4ce142eb23ea16dca0eb33b283a5f2f6b148d9ec";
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
        address ipv4 10.2.0.1:7000;
        volume 0 { device minor 1000; disk "/dev/lab/pvc-28e57408-03d0-44e0-be07-db7618114cdd"; meta-disk "/dev/lab/pvc-048a7a39-38d5-4172-9bb3-6ec8058cdfa0"; }
    }
    on "west" {
        address ipv4 10.3.0.1:7000;
        volume 0 { device minor 1000; disk "/dev/lab/pvc-28e57408-03d0-44e0-be07-db7618114cdd"; meta-disk "/dev/lab/pvc-048a7a39-38d5-4172-9bb3-6ec8058cdfa0"; }
    }
}
