/** The order in which features may depend on each other, and the imports that go against it. */

/**
 * A feature may import the features before it. Sub-features count as part of their directory in
 * `src`. A new feature must be added here and to ARCHITECTURE.md.
 */
export const featureOrder: readonly string[] = [
  'lib',
  'domain',
  'platform',
  'drivers',
  'install',
  'accounts',
  'access',
  'events',
  'cluster',
  'scheduler',
  'storage',
  'nodes',
  'worker',
  'tasks',
  'controllers',
  'memory',
  'policy',
  'pools',
  'sleep',
  'gateway',
  'services',
  'observability',
  'configuration',
  'web',
  'compat',
  'mcp',
];

/** Files that a feature imports although they come later in the order. */
export interface BackEdge {
  readonly from: string;
  readonly reason: string;
  /** Relative to `src`. */
  readonly imports: readonly string[];
}

/** Before adding an entry, try to move the shared code to an earlier feature or to pass in an interface. */
export const backEdges: readonly BackEdge[] = [
  {
    from: 'platform',
    reason:
      'The endpoint and link mechanisms derive their types and validation from the registries.',
    imports: ['api.ts', 'link-messages.ts'],
  },
  {
    from: 'memory',
    reason: 'A memory process is a client of other memory processes and of the API.',
    imports: [
      'client/connect.ts',
      'client/follow.ts',
      'client/memory-client.ts',
      'client/muster-client.ts',
      'client/remote-memory.ts',
    ],
  },
  {
    from: 'mcp',
    reason: 'Some tools are clients of the API, which validates their input.',
    imports: ['client/connect.ts', 'client/muster-client.ts', 'client/workloads.ts'],
  },
  {
    from: 'compat',
    reason: 'The compatibility APIs call the declared endpoints.',
    imports: ['api.ts'],
  },
  {
    from: 'mcp',
    reason: 'Tools call the declared endpoints.',
    imports: ['api.ts'],
  },
];
