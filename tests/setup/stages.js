/**
 * The stages of `npm test`. Several of their jobs run at once, begun in this order: first checks,
 * then what takes long, last what is short, so that no long one is left alone at the end. To add one, add an
 * entry here; to let a stage use another system package, name the package in system-packages.js and then in
 * `wants` or `needs` here.
 *
 * @typedef {object} Stage
 * @property {string} name what `--only` takes
 * @property {string} about one line for `--list`
 * @property {readonly string[]} [command] a check: program of node_modules/.bin and arguments
 * @property {readonly (readonly string[])[]} [moreCommands] run after it, as long as all pass
 * @property {readonly string[]} [tests] folders with *.test.ts, or single files, run by `bun test`
 * @property {(file: string) => boolean} [filter] selects among the files in `tests`; default: all
 * @property {boolean} [quick] part of `npm run test:quick`
 * @property {readonly string[]} [soak] only `npm run test:soak` runs this stage, and with it the files below
 *   these folders whose inputs are random, many times as long: see tests/support/soak.ts
 * @property {string} [alone] the files in this folder run last, each with nothing beside it: they compare
 *   what a daemon holds at two times, which needs the same load at both
 * @property {number} [filesPerJob] test files that share a runner, where its start takes longer than they
 *   do; default 1
 * @property {number} [testsAtOnce] the tests of a file run side by side, where they mostly wait and each has
 *   all it needs for itself; default 1
 * @property {boolean} [sharesModules] the files of a runner do: they are loaded once, which takes longer than
 *   most tests, and no file leaves anything behind in them that another could see
 * @property {Readonly<Record<string, string>>} [env] what its runners have in their environment
 * @property {boolean} [startsMuster] it starts nodes and command lines: from the one file, made once for all
 * @property {readonly PackageName[]} [wants] installed where possible; single tests skip without
 * @property {readonly PackageName[]} [needs] the whole stage is skipped without
 * @property {boolean} [isSequence] the tests of a file build on each other: after a failure the others would
 *   only wait for what does not come, so they are left out
 * @property {boolean} [root] needs root, e.g. to make network namespaces
 * @property {number} [minutesMax] a job is ended as failed after this long; default 20
 *
 * @typedef {import('./system-packages.js').PackageName} PackageName
 */

/** Directories whose tests stand next to the code that they test. */
const codeDirectories = ['src', 'console', 'tools', 'tests/setup'];

/** Tests that use real files, processes and sockets, and therefore take longer than unit tests. */
const integrationTest = /\.integration\.test\.ts$/;

const driverTests = [
  'tests/conformance/driver-exec.test.ts',
  'tests/conformance/driver-images.test.ts',
];
/** @type {readonly PackageName[]} */
const driverPackages = [
  'bubblewrap',
  'busybox',
  'docker.io',
  'iproute2',
  'podman',
  'python3',
  'slirp4netns',
  'util-linux',
];

/** Other jobs have the other cores, and several threads check again what they share. */
const compile = ['tsc', '--checkers', '1', '-p'];

/** @type {readonly Stage[]} */
export const stages = [
  {
    name: 'format',
    about: 'biome: is everything formatted?',
    command: ['biome', 'format'],
    quick: true,
  },
  {
    name: 'lint',
    about: 'oxlint with types: likely mistakes, sizes, names',
    command: ['oxlint', '--type-aware', '--deny-warnings'],
    quick: true,
  },
  {
    name: 'types',
    about: 'tsc: do the types agree, also those that the package declares?',
    command: [...compile, '.'],
    moreCommands: [
      [
        ...compile,
        ...['tsconfig.build.json', '--noEmit', '--incremental'],
        ...['--tsBuildInfoFile', 'node_modules/.cache/package-types.tsbuildinfo'],
      ],
    ],
    quick: true,
  },
  {
    name: 'console-types',
    about: 'tsc: do the types of the console agree?',
    command: [...compile, 'console'],
    quick: true,
  },
  {
    name: 'tidy',
    about: 'the house rules: who imports whom, banned calls, comments, generated docs',
    tests: ['tests/tidy'],
    quick: true,
    filesPerJob: 10,
  },
  { name: 'knip', about: 'knip: unused files, exports, dependencies', command: ['knip'] },
  {
    name: 'unit',
    about: 'tests beside the code that wait for nothing: cores, controller, node, console',
    tests: codeDirectories,
    filter: (file) => !integrationTest.test(file),
    quick: true,
    filesPerJob: 64,
    sharesModules: true,
    // A runner ends before the last of the engine's compilers has paid: that took a sixth of the time.
    env: { BUN_JSC_useFTLJIT: '0' },
  },
  {
    name: 'drivers',
    about: 'one suite for what runs tasks',
    tests: driverTests,
    testsAtOnce: 4,
    wants: driverPackages,
  },
  {
    name: 'conformance',
    about: 'one suite for every other port, run against every implementation',
    tests: ['tests/conformance'],
    filter: (file) => !driverTests.includes(file),
    wants: [...driverPackages, 'cargo', 'g++', 'golang-go'],
  },
  {
    name: 'e2e',
    about: 'real daemons in network namespaces',
    tests: ['tests/e2e'],
    startsMuster: true,
    isSequence: true,
    root: true,
    needs: ['bubblewrap', 'iproute2', 'nftables', 'util-linux'],
    wants: ['busybox', 'cargo', 'faketime', 'g++', 'golang-go', 'openssl', 'python3'],
  },
  {
    name: 'interop',
    about: 'real agents of other systems in network namespaces',
    tests: ['tests/interop'],
    startsMuster: true,
    isSequence: true,
    root: true,
    needs: ['iproute2', 'nftables', 'serf', 'util-linux'],
    wants: ['bubblewrap', 'busybox'],
  },
  {
    name: 'browser',
    about: 'the console in a real browser, on a real node',
    tests: ['tests/browser'],
    startsMuster: true,
    isSequence: true,
    needs: ['bubblewrap', 'chromium', 'libnss3-tools', 'util-linux'],
    wants: ['chromium-headless-shell'],
  },
  {
    name: 'integration',
    about: 'tests beside the code that need real files, processes and sockets',
    tests: codeDirectories,
    filter: (file) => integrationTest.test(file),
    startsMuster: true,
    filesPerJob: 10,
    sharesModules: true,
    wants: [
      'bubblewrap',
      'busybox',
      'ca-certificates',
      'caddy',
      'e2fsprogs',
      'fish',
      'haproxy',
      'libnss3-tools',
      'openssl',
      'python3',
      'util-linux',
      'zsh',
    ],
  },
  {
    name: 'package',
    about: 'npm pack, installed into an empty folder and started',
    tests: ['tests/package'],
    startsMuster: true,
  },
  {
    name: 'sim',
    about: 'the production cores under a virtual clock and a faulty network',
    tests: ['tests/sim'],
  },
  {
    name: 'fuzz',
    about: 'hostile bytes for every parser',
    tests: ['tests/fuzz'],
  },
  {
    name: 'soak',
    about:
      'what takes long: everything random with fresh seeds, many times as long, and half an hour of use',
    tests: ['tests/soak'],
    alone: 'tests/soak',
    soak: ['tests', 'src', 'console', 'tools'],
    startsMuster: true,
    root: true,
    needs: ['bubblewrap', 'iproute2', 'nftables', 'util-linux'],
    // One test has half of it, and the longest takes 30 minutes by design.
    minutesMax: 90,
  },
];
