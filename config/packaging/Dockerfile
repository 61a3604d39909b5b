# From the root of the repository: docker build -f config/packaging/Dockerfile -t segue .
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
# The binary is static, because it is copied into the server's own image.
RUN cargo static

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends nftables && rm -rf /var/lib/apt/lists
COPY --from=build /src/target/release/segue /usr/bin/segue
ENTRYPOINT ["segue"]
