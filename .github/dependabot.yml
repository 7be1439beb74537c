# Opens weekly pull requests for dependency updates.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    commit-message:
      prefix: deps
    groups:
      # An update of Bun also needs new hashes in src/cluster/install/runtimes.ts.
      bun:
        patterns: ['@oven/*']
      minor:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directories: ['/', '/.github/actions/*']
    schedule:
      interval: weekly
    commit-message:
      prefix: ci
  - package-ecosystem: docker
    directory: /deploy
    schedule:
      interval: weekly
    commit-message:
      prefix: deploy
