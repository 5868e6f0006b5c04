# The microservices on node-rdkafka. It compiles librdkafka, which takes some minutes.
ARG BUILD_IMAGE=node:26-trixie
ARG BASE_IMAGE=node:26-trixie-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /example
COPY package.json ./
RUN npm install --no-audit --no-fund

FROM ${BASE_IMAGE}
WORKDIR /example
COPY --from=build /example/node_modules node_modules
COPY package.json *.mjs ./
ENV NODE_ENV=production HOST=0.0.0.0
USER 1000:1000
EXPOSE 8080
ENTRYPOINT ["node"]
