# One static binary and root certificates. deploy/build-image.sh makes the context: the binary, the properties
# file and the empty directories. No base image is pulled.
FROM scratch

# Without a shell there is no chown later: a volume that is mounted on one of these takes its owner.
# /var/lib/ottla is a node's data; /quorum/1 to /quorum/5 are where `ottla format-quorum` sees the data of
# all controllers at once.
COPY --chown=65532:65532 directories/ /
# The root certificates and the licenses. A debug build also has its shared libraries here.
COPY system/ /
COPY node.properties /etc/ottla/node.properties
COPY ottla /usr/local/bin/ottla

# A container without a mount keeps its data when it is recreated.
VOLUME /var/lib/ottla

# A number: there is no /etc/passwd to look a name up in.
USER 65532:65532

# A broker's client port on 9092, and the internal port of both roles on 19092.
EXPOSE 9092 19092

# A broker is asked on its client port. A controller has none: add --address localhost:19092 there.
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 \
  CMD ["/usr/local/bin/ottla", "healthcheck"]

# Everything else comes from the environment: OTTLA_NODE_ID is node.id, and so on.
ENTRYPOINT ["/usr/local/bin/ottla"]
CMD ["server", "--config", "/etc/ottla/node.properties"]
