/**
 * The test tiers. Each is an npm script that runs some of the stages in stages.js.
 *
 * @typedef {object} Tier
 * @property {string} command
 * @property {readonly string[]} stages stage names
 * @property {Readonly<Record<string, (file: string) => boolean>>} [subsets] selects files, by stage name;
 *   other stages run completely
 * @property {readonly import('./system-packages.js').PackageName[]} [unusedPackages] packages that only
 *   the files outside the subsets use
 * @property {boolean} [testsRelease] the executable is compiled to machine code, as in a release
 */
import { stages } from './stages.js';

/**
 * The end-to-end paths that `npm run test:system` runs for each feature in `src`. Names are relative to
 * `tests`, without `.test.ts`. Other end-to-end files run in `npm run test:full`.
 *
 * @type {Readonly<Record<string, readonly string[]>>}
 */
export const endToEndPaths = {
  access: ['e2e/security/hostile-users', 'e2e/security/private-by-default'],
  accounts: ['e2e/security/hostile-users', 'browser/sign-in'],
  apply: ['e2e/nodes/pools'],
  backups: ['e2e/volumes/volume-backups', 'e2e/volumes/backup-histories'],
  client: ['e2e/clients/clients'],
  compat: ['peers/interop/hypercore'],
  compose: ['e2e/compose/compose', 'e2e/compose/compose-behaviour'],
  events: ['e2e/observability/alerts'],
  execution: ['e2e/execution/images', 'e2e/security/engine-access', 'e2e/security/quick-start'],
  gateway: ['e2e/gateway/gateway', 'e2e/gateway/trusted-proxies'],
  'high-availability': [
    'e2e/high-availability/controllers',
    'e2e/high-availability/machine-loss-etcd',
  ],
  install: ['package/baseline', 'package/executable', 'package/stored-types', 'package/upgrade'],
  mcp: ['e2e/clients/mcp'],
  membership: ['e2e/membership/joining'],
  memory: ['e2e/memory/memory'],
  'memory-server': ['e2e/memory/memory'],
  nodes: ['e2e/nodes/lending', 'e2e/nodes/gpu-sharing'],
  observability: ['e2e/observability/alerts'],
  packages: ['e2e/tasks/packages'],
  platform: ['e2e/high-availability/machine-loss-etcd'],
  policy: ['e2e/tasks/policy'],
  pools: ['e2e/nodes/pools'],
  privileged: ['e2e/security/privileges'],
  recovery: ['e2e/services/service-recovery'],
  scheduler: [
    'e2e/tasks/arrays',
    'e2e/tasks/bundles',
    'e2e/tasks/bundle-costs',
    'e2e/tasks/unequal-machines',
  ],
  secrets: ['e2e/services/secrets'],
  services: ['e2e/services/services', 'e2e/services/replica-files'],
  shares: ['e2e/shares/shares', 'e2e/shares/batches'],
  sleep: ['e2e/nodes/sleep'],
  slurm: ['e2e/clients/slurm-commands'],
  'task-files': ['e2e/tasks/checkpoints', 'e2e/tasks/local-runs'],
  tasks: ['e2e/tasks/arrays', 'e2e/tasks/checkpoints'],
  terminals: ['e2e/terminals/terminal', 'e2e/terminals/debugging'],
  volumes: ['e2e/volumes/volumes', 'e2e/volumes/volume-replication', 'e2e/volumes/replaced-disk'],
  web: ['browser/console', 'browser/services', 'browser/sweep'],
  worker: ['e2e/tasks/checkpoints', 'e2e/tasks/prefetch'],
};

/** @param {string} name */
export const testFileNamed = (name) => `tests/${name}.test.ts`;

/** @param {readonly string[]} names */
const only = (names) => (/** @type {string} */ file) => names.map(testFileNamed).includes(file);

const isEndToEndPath = only(Object.values(endToEndPaths).flat());

/** Slow files, and files that need programs from conda-forge, which `npm run test:system` does not use. */
export const leftToFullTier = [
  'src/daemon/s3-files.system.test.ts',
  'src/execution/images/registry.system.test.ts',
  'src/execution/volumes/volume-jobs.system.test.ts',
  'src/core/task-files/s3/s3-blobs.system.test.ts',
  'tests/conformance/driver-exec-unprivileged.test.ts',
  'tools/release/release.system.test.ts',
];

/** @param {string} file */
const isInSystemTier = (file) => !leftToFullTier.includes(file);

const isOlderSystemd = only(['guest/systemd-252', 'guest/systemd-257']);

const checkStages = ['format', 'lint', 'types', 'console-types', 'tidy', 'knip', 'site'];
const portableStages = stages
  .filter(({ name, isPortable }) => isPortable && !checkStages.includes(name))
  .map(({ name }) => name);
const systemStages = [
  'scripts',
  'guest',
  'drivers',
  'conformance',
  'e2e',
  'interop',
  'browser',
  'system',
  'package',
];

/** @satisfies {Readonly<Record<string, Tier>>} */
export const tiers = {
  check: { command: 'npm run check', stages: checkStages },
  portable: { command: 'npm test', stages: portableStages },
  system: {
    command: 'npm run test:system',
    stages: systemStages,
    subsets: {
      browser: isEndToEndPath,
      conformance: isInSystemTier,
      e2e: isEndToEndPath,
      guest: only(['guest/restart']),
      interop: isEndToEndPath,
      package: isEndToEndPath,
      system: isInSystemTier,
    },
    unusedPackages: [
      'actionlint',
      'cosign',
      'docker-compose',
      'docker-registry',
      'garage',
      'grpcurl',
      'imagemagick',
      'libmpich-dev',
      'libssl-dev',
      'linux-image-amd64',
      'mpich',
      'openmpi-bin',
      'python3-mpi4py',
      'qemu-system-x86',
      'restic>=0.18',
      'skopeo',
    ],
  },
  full: {
    command: 'npm run test:full',
    testsRelease: true,
    stages: [...checkStages, ...portableStages, ...systemStages, 'peers', 'machines'],
    subsets: {
      guest: (file) => !isOlderSystemd(file),
      machines: only([
        'machines/debian-bare',
        'machines/debian-package',
        'machines/no-root',
        'machines/journeys',
        'machines/readme',
      ]),
    },
    unusedPackages: ['kmod', 'qemu-system-arm'],
  },
  machines: {
    command: 'npm run test:machines',
    testsRelease: true,
    stages: ['guest', 'machines'],
    subsets: { guest: isOlderSystemd },
  },
  peers: { command: 'npm run test:peers', stages: ['peers', 'large-peers'] },
  gpu: { command: 'npm run test:gpu', stages: ['gpu'] },
  soak: { command: 'npm run test:soak', stages: ['soak'] },
};
