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
 */
import { stages } from './stages.js';

/**
 * The end-to-end paths that `npm run test:system` runs for each feature in `src`. Names are relative to
 * `tests`, without `.test.ts`. Other end-to-end files run in `npm run test:full`.
 *
 * @type {Readonly<Record<string, readonly string[]>>}
 */
export const endToEndPaths = {
  access: ['e2e/hostile-users'],
  accounts: ['e2e/hostile-users', 'browser/sign-in'],
  client: ['e2e/clients'],
  cluster: ['e2e/joining'],
  compat: ['interop/hypercore'],
  configuration: ['e2e/pools'],
  controllers: ['e2e/controllers'],
  drivers: ['e2e/images'],
  events: ['e2e/alerts'],
  gateway: ['e2e/gateway'],
  install: ['package/executable'],
  mcp: ['e2e/mcp'],
  memory: ['e2e/memory'],
  nodes: ['e2e/lending'],
  observability: ['e2e/alerts'],
  platform: ['e2e/machine-loss-postgres'],
  policy: ['e2e/policy'],
  pools: ['e2e/pools'],
  privileged: ['e2e/privileges'],
  scheduler: ['e2e/arrays'],
  services: ['e2e/services', 'e2e/compose', 'e2e/compose-behaviour', 'e2e/secrets', 'e2e/volumes'],
  sleep: ['e2e/sleep'],
  storage: ['e2e/checkpoints'],
  tasks: ['e2e/arrays', 'e2e/checkpoints', 'e2e/terminal'],
  web: ['browser/console', 'browser/services'],
  worker: ['e2e/checkpoints'],
};

/** @param {string} name */
export const testFileNamed = (name) => `tests/${name}.test.ts`;

/** @param {readonly string[]} names */
const only = (names) => (/** @type {string} */ file) => names.map(testFileNamed).includes(file);

const isEndToEndPath = only(Object.values(endToEndPaths).flat());

/** Slow files, and files that need programs from conda-forge, which `npm run test:system` does not use. */
export const leftToFullTier = [
  'src/daemon/s3-files.system.test.ts',
  'src/drivers/volumes/volume-jobs.system.test.ts',
  'src/storage/s3/s3-blobs.system.test.ts',
  'tests/conformance/clients.test.ts',
  'tests/conformance/driver-exec-unprivileged.test.ts',
  'tools/release/release.system.test.ts',
];

/** @param {string} file */
const isInSystemTier = (file) => !leftToFullTier.includes(file);

const portableStages = stages.filter(({ isPortable }) => isPortable).map(({ name }) => name);
const systemStages = [
  'scripts',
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
  portable: { command: 'npm test', stages: portableStages },
  system: {
    command: 'npm run test:system',
    stages: systemStages,
    subsets: {
      browser: isEndToEndPath,
      conformance: isInSystemTier,
      e2e: isEndToEndPath,
      interop: isEndToEndPath,
      package: isEndToEndPath,
      system: isInSystemTier,
    },
    unusedPackages: [
      'actionlint',
      'cosign',
      'docker-compose',
      'garage',
      'grpcurl',
      'libmpich-dev',
      'linux-image-amd64',
      'mpich',
      'qemu-system-x86',
    ],
  },
  full: {
    command: 'npm run test:full',
    stages: [...portableStages, ...systemStages, 'peers', 'machines'],
    subsets: {
      machines: only(['machines/debian-bare', 'machines/debian-package', 'machines/no-root']),
    },
    unusedPackages: ['kmod', 'qemu-system-arm'],
  },
  machines: { command: 'npm run test:machines', stages: ['machines'] },
  peers: { command: 'npm run test:peers', stages: ['peers', 'large-peers'] },
  soak: { command: 'npm run test:soak', stages: ['soak'] },
};
