/** The order in which features may depend on each other, and the imports that go against it. */

/**
 * A feature may import the features before it. Sub-features count as part of their directory in
 * `src`. A new feature must be added here and to ARCHITECTURE.md.
 */
export const featureOrder: readonly string[] = [
  'lib',
  'platform',
  'drivers',
  'accounts',
  'access',
  'install',
  'cluster',
  'tasks',
  'policy',
  'pools',
  'memory',
  'sleep',
  'gateway',
  'services',
  'observability',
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
    from: 'platform',
    reason: 'The API server authenticates callers, checks their roles and audits their calls.',
    imports: ['accounts/controller/audit.ts', 'accounts/model/roles.ts', 'accounts/ports.ts'],
  },
  {
    from: 'platform',
    reason: 'The API server and the control link identify peers by their node certificates.',
    imports: [
      'cluster/identity/model/node-record.ts',
      'cluster/identity/ports.ts',
      'cluster/pki/model/certificates.ts',
    ],
  },
  {
    from: 'platform',
    reason: 'The settings of all features are declared and validated in one place.',
    imports: [
      'cluster/discovery/model/timing.ts',
      'cluster/gossip/model/swim/profile.ts',
      'cluster/gossip/model/wire/key-ring.ts',
      'cluster/lending/model/rules.ts',
      'tasks/model/timing.ts',
    ],
  },
  {
    from: 'platform',
    reason: 'Registration and heartbeats report hardware, policy, measurements and attempts.',
    imports: [
      'cluster/inventory/model/schemas.ts',
      'cluster/nodes/model/policy.ts',
      'tasks/model/outcome.ts',
    ],
  },
  {
    from: 'platform',
    reason: 'The store has tables for tasks, attempts and job arrays.',
    imports: ['tasks/model/records.ts', 'tasks/model/spec.ts', 'tasks/model/states.ts'],
  },
  {
    from: 'platform',
    reason: 'Limits of requests, pages and link lines are declared with the task limits.',
    imports: ['tasks/limits.ts'],
  },
  {
    from: 'platform',
    reason: 'The HTTPS client for a controller joins clusters and transfers files and images.',
    imports: [
      'cluster/enrolment/model/join-messages.ts',
      'drivers/images/model/reference.ts',
      'tasks/ports/blobs.ts',
      'tasks/ports/controller-client.ts',
    ],
  },
  {
    from: 'platform',
    reason: 'The contexts of modules name the adapters and the node that the daemon provides.',
    imports: [
      'cluster/backups/ports.ts',
      'cluster/controller.ts',
      'cluster/discovery/model/codec.ts',
      'cluster/inventory/ports.ts',
      'drivers/ports.ts',
      'gateway/ports.ts',
      'memory/ports.ts',
      'observability/alerts/ports.ts',
      'sleep/ports.ts',
      'tasks/ports/attempt-directories.ts',
      'tasks/ports/environments.ts',
      'tasks/ports/replica-store.ts',
    ],
  },
  {
    from: 'drivers',
    reason: 'Drivers run attempts and report their outcomes in the terms of the task model.',
    imports: [
      'tasks/limits.ts',
      'tasks/model/mount-points.ts',
      'tasks/model/outcome.ts',
      'tasks/model/states.ts',
      'tasks/ports/controller-client.ts',
    ],
  },
  {
    from: 'accounts',
    reason:
      'API keys carry the CA fingerprint, nodes are callers too, and `doctor` reports on PAM.',
    imports: [
      'cluster/doctor/model/facts.ts',
      'cluster/enrolment/controller/enrolment.ts',
      'cluster/enrolment/model/join-code.ts',
      'cluster/identity/model/node-record.ts',
      'cluster/identity/ports.ts',
      'cluster/pki/controller.ts',
    ],
  },
  {
    from: 'accounts',
    reason: 'Accounts have scheduling limits, and audit entries are committed with task records.',
    imports: ['tasks/limits.ts', 'tasks/model/records.ts', 'tasks/model/scheduler/fair-share.ts'],
  },
  {
    from: 'install',
    reason: 'The executable embeds the built console.',
    imports: ['web/console-files.ts'],
  },
  {
    from: 'cluster',
    reason: 'The scheduler holds the live state of nodes. Status reports include tasks and files.',
    imports: [
      'tasks/controller/retention.ts',
      'tasks/controller/uploads.ts',
      'tasks/model/scheduler/scheduler-node.ts',
      'tasks/node/worker.ts',
    ],
  },
  {
    from: 'cluster',
    reason: 'Nodes register, lend and select resources in the terms of the task model.',
    imports: [
      'tasks/limits.ts',
      'tasks/model/isolation-settings.ts',
      'tasks/model/mount-points.ts',
      'tasks/model/placement/demand.ts',
      'tasks/model/placement/resources.ts',
      'tasks/model/placement/selector.ts',
      'tasks/model/records.ts',
      'tasks/model/states.ts',
      'tasks/model/timing.ts',
      'tasks/ports/blobs.ts',
      'tasks/ports/controller-client.ts',
    ],
  },
  {
    from: 'cluster',
    reason: 'Registration reports the gateway port, and node certificates depend on service names.',
    imports: ['gateway/node.ts', 'services/controller/services.ts'],
  },
  {
    from: 'cluster',
    reason: 'The cluster status lists alerts and events, and CA rotation records events.',
    imports: [
      'observability/alerts/controller/alerts.ts',
      'observability/events/controller.ts',
      'observability/events/model/event-log.ts',
    ],
  },
  {
    from: 'tasks',
    reason: 'A task can read its input from a region and write its output to one.',
    imports: ['memory/limits.ts'],
  },
  {
    from: 'tasks',
    reason: 'The queue records events, and task notifications use the alert channels.',
    imports: [
      'observability/alerts/controller/delivery.ts',
      'observability/alerts/model/alert.ts',
      'observability/alerts/ports.ts',
      'observability/events/controller.ts',
      'observability/events/model/event-log.ts',
    ],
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
    from: 'gateway',
    reason: 'Routes and access logs are defined per service.',
    imports: ['services/api.ts', 'services/controller/services.ts', 'services/limits.ts'],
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
