# An image for a broker, or for any other `relevo` command. Build it from the root of the project:
#
#     docker build -f deploy/Dockerfile -t relevo .
#     docker build -f deploy/Dockerfile -t relevo-examples --target examples .
#
# BASE_IMAGE: any image with npm and Node.js 26.15 or newer. It also creates the code cache.
# COMMIT: the commit that `relevo --version` names.
ARG BASE_IMAGE=node:26-trixie-slim

FROM ${BASE_IMAGE} AS build
WORKDIR /relevo
COPY . .
# The dependencies are removed in the same step, because storing them in a layer takes longer than installing them.
RUN npm ci --ignore-scripts --no-audit --no-fund --cache /tmp/npm \
    && node scripts/bootstrap.mjs build \
    && node scripts/image.mjs /image \
    && node scripts/examples.mjs /examples \
    && mkdir -p /data \
    && rm -rf node_modules packages /tmp/npm

# The two microservices of packages/examples: `producer.mjs` and `consumer.mjs`.
FROM ${BASE_IMAGE} AS examples
COPY --from=build /examples /opt/relevo
ENV NODE_ENV=production HOST=0.0.0.0
USER 1000:1000
WORKDIR /opt/relevo
EXPOSE 8080
ENTRYPOINT ["node"]

# The last stage is the default target.
FROM ${BASE_IMAGE} AS relevo
LABEL org.opencontainers.image.title="relevo" \
      org.opencontainers.image.description="A replicated event log" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /image /opt/relevo
ARG COMMIT=
LABEL org.opencontainers.image.revision="${COMMIT}"
RUN ln -s /opt/relevo/packages/cli/bin/launch.cjs /usr/local/bin/relevo \
    && echo "${COMMIT}" >/opt/relevo/packages/cli/dist/commit.txt
# New volumes get the owner of these directories.
COPY --from=build --chown=1000:1000 /data /var/lib/relevo
COPY --from=build --chown=1000:1000 /data /var/lib/relevo-secret
ENV NODE_ENV=production \
    RELEVO_LOG_DIR=/var/lib/relevo \
    RELEVO_LISTENER_HTTP=0.0.0.0:9094 \
    RELEVO_LISTENER_KAFKA=0.0.0.0:9092
USER 1000:1000
WORKDIR /var/lib/relevo
VOLUME /var/lib/relevo
EXPOSE 9092 9093 9094
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=10s --start-period=20s --retries=3 \
    CMD ["relevo", "health"]
ENTRYPOINT ["relevo"]
CMD ["broker"]
