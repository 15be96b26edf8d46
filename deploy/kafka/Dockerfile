# A substitute for apache/kafka where that cannot be pulled: the same version from its Maven jars, configured by the same
# KAFKA_... variables. deploy/images.sh builds it from a directory that contains `jars/` and this directory's
# start-kafka. Not published, and not for production.
ARG DEBIAN=debian:bookworm-slim
FROM ${DEBIAN}
# Not pinned: use the mirror's current patch release.
# hadolint ignore=DL3008
RUN apt-get update \
 && apt-get install --yes --no-install-recommends openjdk-17-jre-headless \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --no-log-init --uid 1000 --no-create-home --shell /usr/sbin/nologin kafka \
 && install --directory --owner=kafka --mode=0755 /var/lib/kafka/data /run/kafka
COPY start-kafka /usr/local/bin/start-kafka
COPY jars /opt/kafka/libs
USER 1000
WORKDIR /run/kafka
VOLUME /var/lib/kafka/data
EXPOSE 9092
CMD ["start-kafka"]
