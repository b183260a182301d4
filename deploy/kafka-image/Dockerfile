# A replacement for the apache/kafka, confluentinc/cp-kafka and bitnami/kafka images. root-file-system.sh makes the context from
# this machine's programs, or from Debian's arm64 packages. No base image is pulled.
FROM scratch

# Start-up commands edit the scripts and write to the configuration directories. Group 0 serves any other user id, as in Bitnami's image.
COPY --chown=1000:0 writable/ /
COPY system/ /
COPY ottla /usr/bin/ottla

ENV OTTLA_KAFKA_ENV=true \
    KAFKA_CONF_FILE=/opt/bitnami/kafka/config/server.properties \
    PATH=/usr/local/bin:/usr/bin:/bin:/opt/kafka/bin:/opt/bitnami/kafka/bin
WORKDIR /home/appuser
EXPOSE 9092

HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 CMD ["/etc/kafka/docker/healthcheck"]

# A container without a mount keeps its data here when it is recreated. A volume on /var/lib/kafka/data would hide the data of
# set-ups that mount this directory.
VOLUME /var/lib/kafka

# There is no ENTRYPOINT, because Compose files replace the command.
CMD ["/etc/kafka/docker/run"]

# 1000 is appuser in Apache's and Confluent's images. Bitnami's image runs as 1001.
ARG USER_ID=1000
USER $USER_ID
