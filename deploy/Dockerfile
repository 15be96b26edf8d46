# The Twinfeed image: the node, its tools and `wsctl`. To build from source:
#   docker build -f deploy/Dockerfile -t twinfeed:local --build-arg TWINFEED_COMMIT="$(git rev-parse --short HEAD)" .
# To package existing binaries without compiling, from a directory that contains `twinfeed` and `wsctl`:
#   docker build -f deploy/Dockerfile -t twinfeed:local --target prebuilt DIR
# By default it runs a single-node cluster. Configure it with TWINFEED_... variables or a mounted file.
ARG DEBIAN=debian:bookworm-slim
ARG RUST=rust:1.100-bookworm

# Only the bundle is copied from this stage: the package would bring OpenSSL's programs and libraries.
FROM ${DEBIAN} AS certificates
# hadolint ignore=DL3008
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*

FROM ${DEBIAN} AS runtime
ARG VERSION=0.4.0
ARG TWINFEED_COMMIT=unknown
LABEL org.opencontainers.image.title="Twinfeed" \
      org.opencontainers.image.description="Streams WebSocket feeds into Kafka, reading each twice and writing each message once" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${TWINFEED_COMMIT}"
# A new volume inherits the owner and mode of its mount point. Everything else may be read-only.
RUN groupadd --gid 65532 twinfeed \
 && useradd --no-log-init --uid 65532 --gid twinfeed --home-dir /var/lib/twinfeed --no-create-home --shell /usr/sbin/nologin twinfeed \
 && install --directory --owner=twinfeed --group=twinfeed --mode=0700 /var/lib/twinfeed
COPY --from=certificates /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# librdkafka searches for the bundle only for brokers, and only if it was built with the vendored OpenSSL. Otherwise it
# uses OpenSSL's default, a directory that this image lacks.
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
ENV TWINFEED_DATA_DIR=/var/lib/twinfeed \
    TWINFEED_LISTEN__HTTP=0.0.0.0:9464 \
    TWINFEED_ACCESS__METRICS=open
USER 65532:65532
WORKDIR /var/lib/twinfeed
VOLUME /var/lib/twinfeed
EXPOSE 7400 9090 9464
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s --retries=3 CMD ["twinfeed", "healthcheck"]
ENTRYPOINT ["twinfeed"]
CMD ["node"]

FROM runtime AS prebuilt
COPY twinfeed wsctl /usr/bin/

FROM ${RUST} AS build
# Needed to compile librdkafka.
# hadolint ignore=DL3008
RUN apt-get update && apt-get install --yes --no-install-recommends cmake && rm -rf /var/lib/apt/lists/*
WORKDIR /src
# rust-toolchain.toml is excluded: it would make rustup download a toolchain other than the image's.
COPY . .
ENV CARGO_PROFILE_RELEASE_STRIP=symbols
# Shown by `twinfeed --version`.
ARG TWINFEED_COMMIT=unknown
RUN cargo build --locked --release --package twinfeed-node --package twinfeed-ctl --bin twinfeed --bin wsctl

FROM runtime
COPY --from=build /src/target/release/twinfeed /src/target/release/wsctl /usr/bin/
