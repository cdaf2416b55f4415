# The image of a program on `quorate-raft`. It extends the image of the command `quorate`, which has
# the user and the data directory. Build that one first, and then in the root of your project:
#
#     docker build --file Dockerfile --build-arg PROGRAM=bank --tag bank .
#
# If you depend on Quorate by a local path, copy it into the project, or run `cargo vendor` for a
# local Git repository: the builder sees only the project.
ARG BUILDER=rust:1.100-bookworm
ARG BASE=quorate

FROM ${BUILDER} AS builder
ARG PROGRAM=bank
WORKDIR /src
COPY . .
RUN cargo build --release --locked --bin "${PROGRAM}" && cp "target/release/${PROGRAM}" /program

FROM ${BASE}
COPY --from=builder /program /usr/local/bin/member
ENTRYPOINT ["/usr/local/bin/member"]
