# Never built. Dependabot cannot read `ARG BASE` in deploy/Dockerfile, so it updates this copy of the default.
# A test then fails until you make the same change there.
FROM node:26-slim
