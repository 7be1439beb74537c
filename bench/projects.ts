/** Benchmark of what the local directory adds to `muster run` and `muster map`. */
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { timestampResolutionMs } from '../src/client/hash-cache.ts';
import { nodeUsers, type OwnNode, startOwnNode } from '../tests/e2e/support/own-node.ts';
import { TestBed } from '../tests/e2e/support/test-bed.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { median } from './support/median.ts';
import { record } from './support/results.ts';

const rounds = 3;
const itemCount = 100;
const reusedCount = 5000;

/** Each item converts one file. */
const scripts = {
  'job.sh': 'tr a-m n-z <"$1" >"$2"',
  'job.py': `import csv, json, sys
json.dump(list(csv.reader(open(sys.argv[1]))), open(sys.argv[2], 'w'))`,
};

function filesOf(count: number, pathOf: (at: number) => string): Record<string, string> {
  const entries = Array.from({ length: count }, (_, at) => [pathOf(at), `${at},a\n`.repeat(200)]);
  return Object.fromEntries(entries);
}

/**
 * Compares commands in a project of unchanged files with the same commands without it. It counts the
 * CPU time of the command, the node and its tasks, so other programs may run meanwhile. It needs root, and
 * `MUSTER_TEST_PROGRAM` selects an executable instead of these sources.
 */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'iproute2', 'python3']);
  for (const [kind, uid] of Object.entries(nodeUsers)) {
    const bed = await TestBed.create();
    try {
      await measure(await startOwnNode(bed, uid), kind);
    } finally {
      await bed.destroy();
    }
  }
}

async function measure(node: OwnNode, kind: string): Promise<void> {
  const items = filesOf(itemCount, (at) => `in/${at}.csv`);
  const library = filesOf(1000, (at) => `lib/${at % 20}/${at}.txt`);
  const small = node.project({ ...scripts, ...items, ...filesOf(3, (at) => `lib/${at}.txt`) });
  const large = node.project({ ...scripts, ...items, ...library });
  const many = filesOf(reusedCount, (at) => `in/${at}.csv`);
  const collection = node.project(many);
  await delay(timestampResolutionMs);

  async function costOf(cwd: string, args: readonly string[]) {
    const before = { cpuMs: cpuMsSoFar(), wallMs: performance.now() };
    const { exitCode, stderr } = await node.run(cwd, 'muster', ...args);
    if (exitCode !== 0) throw new Error(`muster ${args[0]} failed: ${stderr}`);
    return { wallMs: performance.now() - before.wallMs, cpuMs: cpuMsSoFar() - before.cpuMs };
  }
  /** Runs two commands in turns, and returns the medians of each. The first round fills the caches. */
  async function compare(...sides: readonly (readonly [cwd: string, ...args: string[]])[]) {
    const costs = sides.map((): Awaited<ReturnType<typeof costOf>>[] => []);
    for (let round = 0; round <= rounds; round++)
      for (const [at, [cwd, ...args]] of sides.entries()) {
        await node.run(cwd, 'sh', '-c', 'rm -rf out .muster; mkdir out');
        const cost = await costOf(cwd, args);
        if (round > 0) costs[at]?.push(cost);
      }
    const [base = [], other = []] = costs;
    const mediansOf = (key: 'cpuMs' | 'wallMs') =>
      [median(base.map((it) => it[key])), median(other.map((it) => it[key]))] as const;
    return { cpuMs: mediansOf('cpuMs'), wallMs: mediansOf('wallMs') };
  }
  function report(
    name: string,
    [base, other]: readonly [number, number],
    unit: '×' | 'ms',
    max: number,
  ) {
    console.log(`${name}, ${kind}: ${other.toFixed(0)} ms instead of ${base.toFixed(0)} ms`);
    record(`${name}, ${kind}`, unit === '×' ? other / base : other - base, unit, { max });
  }

  const plain = await compare([small, 'run', 'true'], [collection, 'run', 'true']);
  report('Delay of `muster run true` among 5,000 files', plain.wallMs, 'ms', 10);
  const single = ['sh', 'job.sh', 'in/1.csv', 'out/1.csv'];
  const start = await compare([large, 'run', '--no-sync', ...single], [large, 'run', ...single]);
  report('Delay of a script by a project of 1,000 files', start.wallMs, 'ms', 50);
  for (const [language, program] of [
    ['shell', 'sh job.sh'],
    ['Python', 'python3 job.py'],
  ] as const)
    for (const [size, cwd] of [
      ['5', small],
      ['1,000', large],
    ] as const) {
      const batch = [`${program} {} out/{/}`, ':::', ...Object.keys(items)];
      const { cpuMs } = await compare([cwd, 'map', '--no-sync', ...batch], [cwd, 'map', ...batch]);
      report(
        `CPU time of ${itemCount} ${language} items with a project of ${size} files`,
        cpuMs,
        '×',
        1.2,
      );
    }

  const reuse = ['map', '--reuse', 'cp {} {.}.out', ':::', ...Object.keys(many)];
  await costOf(collection, reuse);
  const costs: number[] = [];
  for (let round = 0; round < rounds; round++) costs.push((await costOf(collection, reuse)).cpuMs);
  console.log(`5,000 items that are up to date, ${kind}: ${median(costs)} ms of CPU time`);
  record(`CPU time of \`--reuse\` for 5,000 unchanged items, ${kind}`, median(costs), 'ms');
}

/** The CPU time of the commands that have ended, and of all processes that the machine has had. */
function cpuMsSoFar(): number {
  const table = readdirSync('/proc').flatMap((name) => {
    try {
      const stat = readFileSync(`/proc/${Number(name)}/stat`, 'utf8');
      const fields = stat
        .slice(stat.lastIndexOf(')') + 2)
        .split(' ')
        .map(Number);
      const [own = 0, ownSystem = 0, waited = 0, waitedSystem = 0] = fields.slice(11);
      const ticks = (name === String(process.pid) ? 0 : own + ownSystem) + waited + waitedSystem;
      return { pid: Number(name), parent: fields[1], ticks };
    } catch {
      // The entry is not a process, or that has ended.
      return [];
    }
  });
  const children = Map.groupBy(table, ({ parent }) => parent);
  // The machine's first process is a descendant of this one, and adopts the orphans.
  const family = table.filter(({ pid }) => pid === process.pid);
  for (const { pid } of family) family.push(...(children.get(pid) ?? []));
  return 10 * family.reduce((sum, { ticks }) => sum + ticks, 0);
}

if (import.meta.main) await run();
