# Run in the repository root: docker build -f deploy/Dockerfile -t godwit .
# BASE is an image with Node.js 26.4 or newer, npm and glibc.
ARG BASE=node:26-slim

FROM $BASE AS build
WORKDIR /source
COPY . .
RUN npm ci && node deploy/stage.mjs /opt/godwit

FROM $BASE
COPY --from=build /opt/godwit /opt/godwit
# A new volume inherits the owner and contents of its mount point.
# A user that does not exist in the image, as with --user 5000, belongs to group 0.
RUN ln -s /opt/godwit/dist/main.js /usr/local/bin/godwit \
  && install -d -o 1883 -g 0 -m 770 /data /backups \
  && install -d -o 1883 -g 1883 -m 750 /secrets \
  && install -o 1883 -g 1883 -m 600 /dev/null /secrets/users.yaml
USER 1883:1883
# Environment variables override a mounted configuration file, so the image sets none that matches a configuration key.
ENV GODWIT_DEFAULT_DATA=/data
# The health check and commands run with "docker exec" find the broker through this directory.
ENV GODWIT_RUNTIME_DIRECTORY=/tmp/godwit-runtime
# Imports and "godwit replica verify" write to /tmp, even with a read-only root file system. A tmpfs would count as memory.
VOLUME /data /backups /tmp
EXPOSE 1883 8883
HEALTHCHECK --interval=10s --start-period=5m CMD ["node", "-e", "process.exitCode = 1; net.connect(process.env.GODWIT_RUNTIME_DIRECTORY + '/health').on('data', (state) => { console.log(String(state)); if (String(state) === 'serving') process.exitCode = 0 }).on('error', (error) => console.log(error.message))"]
ENTRYPOINT ["godwit"]
CMD ["start"]
