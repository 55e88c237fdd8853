version: 2

updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    # A library belongs to the first group that matches. Other major updates get their own pull requests.
    groups:
      # These are devDependencies, but users run their code. scripts/sbom.mjs has the same list.
      bundled:
        patterns:
          - '@exodus/bytes'
          - '@opentelemetry/api'
          - '@opentelemetry/core'
          - '@opentelemetry/otlp-transformer'
          - '@opentelemetry/resources'
          - '@opentelemetry/sdk-trace'
          - '@peculiar/x509'
          - '@platformatic/wasm-utils'
          - commander
          - cookie
          - csv-parse
          - damerau-levenshtein
          - fast-string-width
          - find-my-way
          - pino
          - preact
          - prom-client
          - reflect-metadata
          - socks
          - strftime
          - uplot
          - yaml
          - zod
        update-types: [minor, patch]
      installed:
        dependency-type: production
        update-types: [minor, patch]
      tools:
        dependency-type: development
        update-types: [minor, patch]
    ignore:
      # Newer types would allow APIs that Node.js 26 lacks.
      - dependency-name: '@types/node'
        update-types: ['version-update:semver-major']

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ['*']

  - package-ecosystem: docker
    directory: /.github/base-image
    schedule:
      interval: monthly
