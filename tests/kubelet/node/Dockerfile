# A one-node Kubernetes cluster, from Debian's packages. Kubernetes' own programs are mounted at /usr/local/bin.
ARG BASE
FROM ${BASE}
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
    catatonit containerd containernetworking-plugins dnsmasq-base iproute2 iptables mount runc \
 && rm -rf /var/lib/apt/lists/*
COPY start /start
# The cgroup namespace keeps the pods' cgroups below the container's. Compose v1 has no setting for it.
ENTRYPOINT ["unshare", "--cgroup", "catatonit", "--", "/start"]
