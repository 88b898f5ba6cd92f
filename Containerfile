# An image with lockctl and all backends:
#
#   docker build --file Containerfile --tag lockctl .
#   docker run --rm lockctl inspect reindex --url redis://HOST
#
# To run a job under a lock, add this to the job's own image, which needs glibc 2.36 or newer:
#
#   COPY --from=lockctl /usr/local/bin/lockctl /usr/local/bin/
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo install --locked --path lock-cli --root /usr/local

FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --create-home --uid 1000 lockctl
COPY --from=build /usr/local/bin/lockctl /usr/local/bin/
# Numeric, since Kubernetes cannot check runAsNonRoot for a name.
USER 1000
ENTRYPOINT ["lockctl"]
