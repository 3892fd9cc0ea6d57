# Images that stand for published ones, with their paths and users.
FROM scratch AS busybox
COPY busybox /bin/busybox
RUN ["/bin/busybox", "sh", "-c", "/bin/busybox --install -s /bin && mkdir -m 1777 /tmp"]
ENV PATH=/bin

FROM scratch AS postgresql
ADD postgresql.tar /
ENV PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin
RUN groupmod --non-unique --gid 999 postgres && usermod --non-unique --uid 999 postgres
# A fast shutdown. SIGTERM would wait for the clients.
STOPSIGNAL SIGINT

FROM busybox AS velero
RUN mkdir -p /etc /home/cnb /root && chown 1002:1000 /home/cnb \
    && printf 'root:x:0:0::/root:\ncnb:x:1002:1000::/home/cnb:\n' >/etc/passwd && printf 'root:x:0:\ncnb:x:1000:\n' >/etc/group
COPY velero velero-restore-helper /
ENV AWS_EC2_METADATA_DISABLED=true
USER cnb:cnb

FROM busybox AS velero-plugin
COPY velero-plugin-for-aws /plugins/
USER 65532:65532
ENTRYPOINT ["cp", "/plugins/velero-plugin-for-aws", "/target/velero-plugin-for-aws"]

FROM busybox AS cloudnative-pg
COPY cloudnative-pg /operator/manager_amd64
RUN ln -s operator/manager_amd64 /manager
USER 65532:65532
