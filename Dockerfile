# The image of every part: masters, workers, the pods of the nodes, the operator.
#   docker buildx build -t forebay:dev .
#   docker buildx build --platform linux/amd64,linux/arm64 -t registry.example/forebay:0.6.0 --push .
# The stage `build` compiles every dependency once. It builds for the platform that it runs on: give
# buildx a machine of each, for under emulation it takes hours. The end-to-end tests make the same image without a daemon,
# from binaries that are built already (e2e/cluster/program-image.sh).
# Before a release, pin each base image to its current digest: docker buildx imagetools inspect IMAGE:TAG
FROM rust:1.100.1-bookworm AS tools
# That of the base image: rust-toolchain.toml asks for rustfmt and clippy besides.
ENV RUSTUP_TOOLCHAIN=1.100.1
WORKDIR /src
COPY scripts/install-deps scripts/
RUN scripts/install-deps

# For other images to copy (docs/clients/hadoop.md).
FROM maven:3.10-eclipse-temurin-25 AS jar
WORKDIR /src
COPY clients/hadoop clients/hadoop
RUN --mount=type=cache,target=/root/.m2 mvn --quiet --batch-mode --file clients/hadoop -Dforebay.build=/out package

FROM tools AS build
ARG TARGETARCH
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/target,id=forebay-target-$TARGETARCH,sharing=locked \
    scripts/build-rocksdb /target/rocksdb \
    && CARGO_TARGET_DIR=/target ROCKSDB_LIB_DIR=/target/rocksdb ROCKSDB_STATIC=1 cargo build --release --locked --workspace \
        --bin forebay --bin forebay-operator --bin forebay-csi \
    && mkdir -p /out/bin /out/lib \
    && for name in forebay forebay-operator forebay-csi; do objcopy --strip-debug /target/release/$name /out/bin/$name; done
# HDFS may ask for Kerberos: the library with those that it needs and the next image lacks.
RUN library=$(ls /usr/lib/*/libgssapi_krb5.so.2) \
    && cp -L "$library" $(ldd "$library" | sed -nE 's#^.*=> (/[^ ]*/lib(krb5|k5crypto|krb5support|com_err|keyutils)\.so[^ ]*) .*#\1#p') /out/lib/

# glibc, libgcc and the certificates of authorities; no shell, nothing to write to. Whoever needs root says so in the manifest.
FROM gcr.io/distroless/cc-debian12:nonroot@sha256:9dac0a79194e45a7da0158a9c6da57b217585af0786db3845d1f0ec1a0dd182f
COPY --from=build /out/ /usr/
COPY --from=jar /out/forebay-hadoop.jar /usr/share/forebay/
USER 65532:65532
ENTRYPOINT ["/usr/bin/forebay"]
