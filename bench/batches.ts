/** Benchmark of batches with real files, whose content does not compress. */
import { execFile } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { startPair } from './support/node.ts';
import { record } from './support/results.ts';
import { linkAddresses, startSlowLink } from './support/slow-link.ts';

const execute = promisify(execFile);
const rounds = 3;

/** Both sides are shell scripts, which start in a new directory with the files `in/*` and an empty `out`. */
interface Row {
  readonly work: string;
  readonly peerName: string;
  readonly min: number;
  readonly files: readonly [count: number, meanBytes: number];
  /** Runs before Muster's script, and is not timed. */
  readonly prepare?: string;
  readonly own: string;
  readonly preparePeer?: string;
  readonly peer: string;
  /** The number of files that `out` must have afterwards. Default: one for each input. */
  readonly results?: number;
  /** Limits the link, so that the files take as long in each direction as this script takes locally. */
  readonly pace?: string;
}

const convert = "'tr a-m n-z <{} >out/{/}'";
const compress = "'xz <{} >out/{/}'";
const locally = (command: string) => `parallel -j2 ${command} ::: in/*`;
const mapOn = (node: string, command = convert) =>
  `muster map -j2 --on ${node} ${command} ::: in/*`;
const rsync = 'rsync -a --rsh "$SSH"';
const fillRemote = `${rsync} in/ "rig:$REMOTE/out"`;
const pull = `${rsync} "rig:$REMOTE/out/" out`;
const overSsh = (command: string) =>
  `${rsync} in "rig:$REMOTE" && $SSH rig "cd $REMOTE && mkdir out && ${locally(command)}" && ${pull}`;
const sizes = {
  '1 kB': [1000, 1000],
  '200 kB': [400, 200_000],
  '3 MB': [60, 3_000_000],
} as const;

const rows: readonly Row[] = [
  ...(
    [
      ['1 kB', 1.5],
      ['200 kB', 0.8],
      ['3 MB', 0.25],
    ] as const
  ).map(([size, min]) => ({
    work: `\`muster map\` over files of ${size} on one machine`,
    peerName: 'GNU parallel',
    min,
    files: sizes[size],
    own: mapOn('nas'),
    peer: locally(convert),
  })),
  ...(
    [
      ['200 kB', 8, 0.7],
      ['3 MB', 2, 0.45],
    ] as const
  ).flatMap(([size, transferMin, rsyncMin]) => {
    const work = `\`muster map\` over files of ${size} on another node`;
    const common = { work, files: sizes[size], own: mapOn('rig') };
    return [
      {
        ...common,
        peerName: '`parallel --transferfile --return`',
        min: transferMin,
        // This peer takes long for each file.
        files: [Math.min(150, sizes[size][0]), sizes[size][1]] as const,
        preparePeer: 'mkdir "$REMOTE/out"',
        peer: `parallel -j2 --ssh "$SSH" -S rig --wd "$REMOTE" --transferfile {} --return 'out/{/}' ${convert} ::: in/*`,
      },
      {
        ...common,
        peerName: 'rsync, GNU parallel and rsync',
        min: rsyncMin,
        peer: overSsh(convert),
      },
    ];
  }),
  {
    work: '`muster map` of xz over files of 500 kB, on a link that takes as long as xz in each direction',
    peerName: 'rsync, GNU parallel and rsync',
    min: 2,
    files: [48, 500_000],
    pace: locally(compress),
    own: mapOn('rig', compress),
    peer: overSsh(compress),
  },
  {
    work: '`muster map` with 20 kB of stdout for each item',
    peerName: 'GNU parallel',
    min: 1,
    files: [0, 0],
    own: "seq 500 | muster map -j2 --on nas 'head -c 20011 /dev/urandom #' >out/all",
    peer: "seq 500 | parallel -j2 'head -c 20011 /dev/urandom #' >out/all",
    results: 1,
  },
  {
    work: 'A retried job array of `true`',
    peerName: 'GNU parallel',
    min: 2,
    files: [0, 0],
    // Every item fails until the retry gives it a whole CPU.
    prepare: `seq 1000 | muster map -d -j2 --on nas --cpus 0.5 '[ $MUSTER_CPUS = 1 ] #' >id
      muster wait "$(cat id)" || true`,
    own: 'muster retry "$(cat id)" --cpus 1 && muster wait "$(cat id)"',
    peer: 'seq 1000 | parallel -j2 true',
  },
  {
    work: '`muster fetch` of 5,000 results',
    peerName: 'rsync',
    min: 0.3,
    files: [5000, 1000],
    prepare: `muster map -d --on nas ${convert} ::: in/* >id && muster wait "$(cat id)"`,
    own: 'muster fetch "$(cat id)"',
    preparePeer: fillRemote,
    peer: pull,
  },
  {
    work: '`muster run --output DIRECTORY` with 900 files',
    peerName: 'rsync',
    min: 0.4,
    files: [0, 0],
    results: 900,
    own: "muster run --no-stdin --on rig --output out -- sh -c 'mkdir -p out; head -c 3600000 /dev/urandom | split -a3 -b4000 - out/'",
    peer: `$SSH rig "cd $REMOTE; mkdir out; head -c 3600000 /dev/urandom | split -a3 -b4000 - out/" && ${pull}`,
  },
  {
    work: '`muster run --sync` of 30,000 files after one edit',
    peerName: 'rsync',
    min: 0.4,
    files: [30_000, 1000],
    prepare: 'muster run --no-stdin --on rig --sync true && echo edit >>in/1',
    own: 'muster run --no-stdin --on rig --sync true',
    preparePeer: `${rsync} in "rig:$REMOTE" && echo edit >>in/1`,
    peer: `${rsync} in "rig:$REMOTE" && $SSH rig true`,
    results: 0,
  },
];

const sshConfigOf = (directory: string) => `HostName ${linkAddresses.far}
IdentityFile ${directory}/key
UserKnownHostsFile /dev/null
StrictHostKeyChecking no
ControlMaster auto
ControlPath ${directory}/ssh
ControlPersist 2
LogLevel error
`;

/**
 * Times batches of files in turns with GNU parallel and rsync. It needs root. `MUSTER_BENCH_ROWS` is a
 * regular expression that selects rows.
 */
export async function run(): Promise<void> {
  await ensurePackages([
    'bubblewrap',
    'iproute2',
    'openssh-client',
    'openssh-server',
    'parallel',
    'rsync',
  ]);
  await using cleanup = new AsyncDisposableStack();
  const top = mkdtempSync(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rmSync(top, { recursive: true }));
  await execute('ssh-keygen', ['-t', 'ed25519', '-N', '', '-f', join(top, 'key')]);
  const { enter, setRate } = await startSlowLink(cleanup, top);
  const network = { ...linkAddresses, enter };
  const { nas } = await startPair(cleanup, { MUSTER_BACKUPS_FILES_MAX: '0' }, network);
  const env = {
    PATH: '/usr/bin:/bin',
    HOME: top,
    SHELL: '/bin/sh',
    MUSTER_HOME: nas.home,
    PROGRAM: buildMuster(top),
    SSH: `ssh -F ${top}/config`,
    REMOTE: join(top, 'remote'),
  };
  const shell = (script: string, cwd: string) =>
    execute('sh', ['-ec', `muster() { "$PROGRAM" "$@"; }\n${script}`], { env, cwd });
  writeFileSync(join(top, 'config'), sshConfigOf(top));
  // The first input starts a worker's helper processes.
  await shell(
    'for node in nas rig; do muster run --no-stdin --on $node --input config true; done',
    top,
  );

  async function timed(
    { files: [count, meanBytes], results = count }: Row,
    script: string,
    first = '',
  ) {
    const cwd = join(top, 'work');
    for (const path of [cwd, env.REMOTE]) rmSync(path, { recursive: true, force: true });
    for (const path of [`${cwd}/in`, `${cwd}/out`, env.REMOTE])
      mkdirSync(path, { recursive: true });
    // The sizes vary, so that no threshold decides the result.
    for (let at = 1; at <= count; at++)
      writeFileSync(`${cwd}/in/${at}`, randomBytes((meanBytes >> 1) + randomInt(meanBytes + 1)));
    await shell(`${first}\nsync -f .`, cwd);
    const startMs = performance.now();
    await shell(script, cwd);
    const ms = performance.now() - startMs;
    const { length } = readdirSync(`${cwd}/out`);
    if (length !== results) throw new Error(`${length} of ${results} results after: ${script}`);
    return Math.round(ms);
  }

  const selected = new RegExp(process.env['MUSTER_BENCH_ROWS'] ?? '');
  for (const row of rows.filter(({ work }) => selected.test(work))) {
    const { work, peerName, min } = row;
    const ratios = [];
    const [count, meanBytes] = row.files;
    setRate(row.pace ? (count * meanBytes * 1000) / (await timed(row, row.pace)) : undefined);
    for (let round = 0; round < rounds; round++) {
      const peerMs = await timed(row, row.peer, row.preparePeer);
      const ms = await timed(row, row.own, row.prepare);
      console.log(`${work}: ${ms} ms; ${peerName}: ${peerMs} ms`);
      ratios.push(peerMs / ms);
    }
    console.log(`${spread(ratios)} × as fast as ${peerName}, median of ${rounds} rounds`);
    record(`${work}: throughput relative to ${peerName}`, median(ratios), '×', { min });
  }
}
