# Builds Prometheus from Debian's packages, for use when the official image cannot be pulled.
ARG BASE=hourglass-cli
FROM ${BASE}
USER root
RUN apt-get update && apt-get install -y --no-install-recommends prometheus && rm -rf /var/lib/apt/lists/*
USER nobody
ENTRYPOINT ["prometheus", "--storage.tsdb.path=/tmp/prometheus"]
