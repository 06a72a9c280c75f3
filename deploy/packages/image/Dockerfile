# The image for those who want to build it with Docker, or on a base of their own. From the tarball of
# deploy/package.sh:
#   docker build -t quorate -f deploy/packages/image/Dockerfile target/packages
FROM debian:12-slim AS files
# For S3 over HTTPS.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates
ADD quorate-*-linux-*.tar.gz /
RUN mv /quorate-*-linux-* /quorate && mkdir -m 0750 /data

FROM debian:12-slim
COPY --from=files /quorate/bin/quorate /quorate/bin/quorate-node /quorate/bin/quorate-bench /usr/bin/
COPY --from=files /quorate/LICENSE* /usr/share/doc/quorate/
COPY --from=files /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=files --chown=10001:10001 /data /var/lib/quorate
USER 10001:10001
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
# `quorate dev` keeps its temporary data in the volume, because the root file system may be read-only.
ENV TMPDIR=/var/lib/quorate
# Clients, other nodes, and metrics with probes.
EXPOSE 7101 7201 7301
ENTRYPOINT ["/usr/bin/quorate-node"]
