# A substitute for the postgres image where that cannot be pulled: the same major version from Debian's package. Not
# published, and not for production.
ARG DEBIAN=debian:bookworm-slim
FROM ${DEBIAN}
# Not pinned: use the mirror's current patch release.
# hadolint ignore=DL3008
RUN mkdir -p /usr/share/man/man1 /usr/share/man/man7 \
 && apt-get update \
 && apt-get install --yes --no-install-recommends postgresql-15 \
 && rm -rf /var/lib/apt/lists/* \
 && install --directory --owner=postgres --mode=0700 /var/lib/postgresql/data
COPY start-postgres /usr/local/bin/start-postgres
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data
USER postgres
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
CMD ["start-postgres"]
