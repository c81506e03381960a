# Builds an image of g-counter-server. Run this in the root of the project:
#
#   docker build --file deploy/Dockerfile --tag g-counter .
#
# NODE_IMAGE is the base image. It needs Node.js 20.15 or newer and a shell. It also needs npm unless dist/ is up to date.
ARG NODE_IMAGE=node:24-bookworm-slim

FROM ${NODE_IMAGE} AS build
WORKDIR /g-counter
COPY . .
# The bundles in dist/ do not depend on the platform, so they are reused if they were built from the same sources.
RUN case "$(node src/build/set-up.mjs)" in \
      '') ;; \
      build) npm run build ;; \
      *) npm ci --include=dev --no-audit --no-fund && npm run build ;; \
    esac && \
    # The server runs as another user, so make the files readable even if they were checked out with a strict umask.
    chmod -R a+rX package.json LICENSE bin dist

FROM ${NODE_IMAGE}
# The server runs as user 1000. The id is numeric so that Kubernetes can verify that the user is not root.
RUN mkdir /data && chown 1000:1000 /data
WORKDIR /g-counter
COPY --from=build /g-counter/package.json /g-counter/LICENSE ./
COPY --from=build /g-counter/bin/package.json /g-counter/bin/launch.js /g-counter/bin/g-counter-server bin/
COPY --from=build /g-counter/dist/g-counter-server.cjs /g-counter/dist/g-counter-server.cjs.map dist/
USER 1000:1000
ENV DATA_DIR=/data NODE_ENV=production
VOLUME /data
EXPOSE 8080/tcp 7000/udp
# The health command gives its request 3 s. Docker's timeout also includes the start of Node.js, which can take seconds
# on a busy machine, so we leave that timeout at its default of 30 s.
HEALTHCHECK --interval=10s --start-period=30s \
  CMD ["node", "bin/g-counter-server", "health"]
# Run Node.js directly as process 1, without a shell, so that it receives the signal from `docker stop`.
ENTRYPOINT ["node", "bin/g-counter-server", "--host", "0.0.0.0"]
