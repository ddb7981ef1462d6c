# The same file system as the image archive of `cargo xtask dist`, built from source.
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN apt-get update && apt-get install -y --no-install-recommends rpm && rustup component add llvm-tools
# Under emulation, set it to --no-pgo.
ARG DIST_FLAGS=
RUN SOURCE_DATE_EPOCH=0 cargo xtask dist $DIST_FLAGS && mv target/dist-stage/*/rootfs /rootfs

FROM scratch
COPY --from=build /rootfs /
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
