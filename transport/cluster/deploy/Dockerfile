# The image of the command `quorate`. In the root of the workspace:
#
#     docker build --file transport/cluster/deploy/Dockerfile --tag quorate .
#
# The base needs a C library at least as new as that of the builder. `kubectl cp` also needs its tar.
ARG BUILDER=rust:1.100-bookworm
ARG BASE=debian:bookworm-slim

FROM ${BUILDER} AS builder
WORKDIR /src
COPY . .
RUN cargo build --release --locked --package quorate && mkdir /empty

FROM ${BASE}
COPY --from=builder /src/target/release/quorate /usr/local/bin/quorate
# The base has no public CAs. Programs that extend this image need them for HTTPS.
COPY --from=builder /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# A new volume of Docker gets the owner of this directory.
COPY --from=builder --chown=65532:65532 /empty /data
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/quorate"]
