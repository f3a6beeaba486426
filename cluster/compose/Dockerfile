# Builds an image with the programs from source; `scripts/release image` builds the released one.
# Run this in the repository's root: docker build -f cluster/compose/Dockerfile -t ringfence .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /source
# For --version: --build-arg RINGFENCE_COMMIT=$(git rev-parse HEAD)
ARG RINGFENCE_COMMIT
COPY . .
RUN cargo build --release --locked -p ringfenced -p ringfence -p ringfence-cluster

FROM debian:bookworm-slim
COPY --from=build /source/target/release/ringfenced /source/target/release/ringfence \
    /source/target/release/ringfence-cluster /usr/local/bin/
COPY cluster/compose/healthy /usr/local/bin/ringfence-healthy
# A fixed number, so that the owner of a volume's files is the same on every host.
RUN useradd --system --uid 7601 --home-dir /var/lib/ringfence --create-home ringfence
USER 7601
VOLUME /var/lib/ringfence
EXPOSE 7601 7611 7621
# Swarm kills unhealthy containers, but a member without a leader must go on. Use --no-healthcheck
# there.
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s CMD ["ringfence-healthy"]
# exec form: the server itself gets the TERM, and stops in good order.
ENTRYPOINT ["ringfenced"]
