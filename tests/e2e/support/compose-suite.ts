/** Runs the rows of compose-rows.ts under Docker Compose or Muster, and compares the observations. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { TestContext } from 'node:test';
import { composeDifferences } from '../../../tools/docs/compose-differences.ts';
import { systemPath } from '../../setup/system-packages.js';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import {
  type Command,
  combinations,
  events,
  execs,
  lifeKeys,
  oneOffs,
  privilegedServices,
  type ServiceRow,
  services,
  setup,
  storage,
  topLevel,
} from './compose-rows.ts';
import type { Ended } from './execute.ts';
import { serveImage } from './image-registry.ts';
import type { MusterNode } from './muster-node.ts';
import { startDocker } from './runtimes.ts';
import { type TestBed, untilOnline } from './test-bed.ts';

export const image = '127.0.0.1:5000/probe:1';

/** The arguments for Docker Compose and for Muster. */
const commands: Readonly<Record<Command | 'run' | 'exec', readonly [string, string]>> = {
  up: ['up -d', 'deploy --yes'],
  recreate: ['up -d --force-recreate', 'deploy --force-recreate'],
  exec: ['exec -T defaults', 'exec NAME-defaults --'],
  pull: ['up -d --pull always', 'deploy --pull'],
  restart: ['restart', 'restart'],
  stop: ['stop', 'stop'],
  start: ['start', 'start'],
  down: ['down', 'rm -f project/NAME'],
  purge: ['down --volumes', 'down --volumes'],
  run: ['run --rm -T', 'projects run'],
};

export interface Subject {
  /** `compose` is Docker Compose on the node's machine. The others are the runtimes of the node. */
  readonly kind: 'compose' | 'runc' | 'dockerd';
  readonly node: MusterNode;
  readonly env: Readonly<Record<string, string>>;
  /** Cuts the machine off, and starts its engine and node again. */
  reboot(this: void): Promise<void>;
}

export async function createSubject(bed: TestBed, kind: Subject['kind']): Promise<Subject> {
  const node = await bed.node(kind);
  async function boot() {
    const env = kind === 'runc' ? {} : await startDocker(node.machine);
    await node.up({
      env: kind === 'dockerd' ? { ...env, MUSTER_WORKER_ISOLATION_MAX: 'container' } : {},
    });
    await untilOnline(node, 1);
    return env;
  }
  async function reboot() {
    await node.powerOff();
    await bed.powerOn(node);
    await boot();
  }
  return { kind, node, env: await boot(), reboot };
}

export function execute(
  { kind, node, env }: Subject,
  cwd: string,
  command: keyof typeof commands,
  ...more: string[]
): Promise<Ended> {
  const words = commands[command][kind === 'compose' ? 0 : 1].replace('NAME', basename(cwd));
  const args = [...words.split(' '), ...more];
  const options = {
    cwd,
    env: { ...env, PATH: systemPath() },
    ...(command === 'run' && { stdin: 'input\n' }),
  };
  // Docker Compose takes everything after the service as the command.
  return kind === 'compose'
    ? node.machine.execute(
        'docker-compose',
        args.filter((word) => word !== '--'),
        options,
      )
    : node.muster(args, options);
}

export async function apply(...args: Parameters<typeof execute>): Promise<string> {
  const { exitCode, stdout, stderr } = await execute(...args);
  assert.equal(exitCode, 0, `${args[2]} under ${args[0].kind}: ${stdout}${stderr}`);
  return stdout;
}

export async function createProject(
  { node }: Pick<Subject, 'node'>,
  name: string,
): Promise<string> {
  const cwd = join(node.machine.directory, name);
  await mkdir(cwd);
  await node.machine.expect('sh', '-ec', `cd "$0"; mkdir -m 777 out; ${setup}`, cwd);
  return cwd;
}

type Observation = readonly [name: string, actual: string, docker: string];

const shell = (lines: readonly string[]) => ['sh', '-c', lines.join('\n').replaceAll('$', '$$$$')];

/** Docker 20.10 cannot start a privileged container if it lacks a capability itself. */
const hasAllCapabilities = /^CapBnd:\s0*[137]?f+$/m.test(readFileSync('/proc/self/status', 'utf8'));
const almostPrivileged = { privileged: false, cap_add: ['SYS_ADMIN'] };

async function observeRows(
  subject: Subject,
  project: string,
  rows: Readonly<Record<string, ServiceRow>>,
  ...flags: string[]
) {
  const { machine } = subject.node;
  const cwd = await createProject(subject, project);
  const defined = Object.entries(rows).map(([key, { keys, inside }]) => {
    const command = shell([
      ...Object.entries(inside).map(([name, [script]]) => `(${script}) >'/out/${name}' 2>&1`),
      `mkdir /out/${key}; echo ${key} >/out/${key}/index.html`,
      // A probe can have the name of its service.
      `touch /out/${key}.done`,
      key === 'storage' ? 'exec httpd -f -p 8000 -h /out/storage' : 'exec sleep 3600',
    ]);
    const volumes = [...(keys.volumes ?? []), './out:/out'];
    const reduced = keys['privileged'] === true && subject.kind !== 'runc' && !hasAllCapabilities;
    return [
      key,
      {
        image,
        command,
        stop_signal: 'SIGKILL',
        ...keys,
        ...(reduced && almostPrivileged),
        volumes,
      },
    ] as const;
  });
  await writeFile(
    join(cwd, 'compose.yaml'),
    JSON.stringify({ ...topLevel, services: Object.fromEntries(defined) }),
  );
  await apply(subject, cwd, 'up', ...(subject.kind === 'compose' ? [] : flags));
  for (const [key, { inside }] of Object.entries(rows))
    if (Object.keys(inside).length > 0)
      await until(`the probes of ${key} have run`, () => existsSync(`${cwd}/out/${key}.done`));
  const seen: Observation[] = [];
  for (const { inside, outside = {} } of Object.values(rows)) {
    for (const [name, [, docker]] of Object.entries(inside))
      seen.push([name, await readFile(join(cwd, 'out', name), 'utf8'), docker]);
    for (const [name, [script, docker]] of Object.entries(outside))
      seen.push([name, (await machine.execute('sh', ['-c', script], { cwd })).stdout, docker]);
  }
  return { cwd, seen };
}

async function observeKeys(t: TestContext, subject: Subject): Promise<Observation[]> {
  const files = { 'filled/file': '', 'bare/file': '', 'work/file': '' };
  const hostPrograms = ['/usr/sbin/dnsmasq', '/usr/sbin/nft'];
  await serveImage(subject.node.machine, await makeImage(t, { files, hostPrograms }));
  const more = await observeRows(
    subject,
    'more',
    { ...privilegedServices, ...combinations },
    ...[
      'privileged',
      'host-network',
      'host-pid',
      'host-ipc',
      'device:/dev/zero',
      'cap_add:NET_ADMIN',
      ...almostPrivileged.cap_add.map((name) => `cap_add:${name}`),
    ].map((item) => `--allow=${item}`),
  );
  await apply(subject, more.cwd, 'purge');
  const { cwd, seen } = await observeRows(subject, 'keys', services);
  seen.push(...more.seen);
  for (const [name, [args, pattern]] of Object.entries(execs)) {
    const { exitCode } = await execute(subject, cwd, 'exec', ...args);
    seen.push([name, String(exitCode).replace(pattern, () => pattern.source), pattern.source]);
  }
  // A one-off container must start its dependencies.
  await apply(subject, cwd, 'stop');
  for (const [name, [args, docker]] of Object.entries(oneOffs)) {
    const { exitCode, stdout, stderr } = await execute(subject, cwd, 'run', ...args);
    seen.push([name, `${exitCode} ${stdout || stderr}`, docker]);
  }
  await apply(subject, cwd, 'purge');
  return seen;
}

/** At each start, records in /out/NUMBER which files still have the mark of the previous start. */
const lifeScript = [
  'cd /out; last=$(cat count || echo 0); now=$((last + 1)); echo $now >count; mkdir next',
  ...Object.entries(storage).map(
    ([kind, { file }]) =>
      `(grep -qsx $last ${file} && echo kept || echo lost) >'next/${kind}'; echo $now >${file}`,
  ),
  'cat /version signal >next/process; rm -f signal crash hang',
  'trap "[ -e hang ] && sleep 8; echo signalled >signal; exit" USR1; mv next $now',
  'until [ -e crash ]; do sleep 0.1; done; exit 1',
];

/** @param others The reboot waits for this work on the same machine. */
async function observeEvents(
  t: TestContext,
  subject: Subject,
  others: Promise<unknown>,
): Promise<Observation[]> {
  const publish = async (version: string) => {
    const content = { files: { version }, config: { Volumes: { '/state': {} } } };
    return await serveImage(subject.node.machine, await makeImage(t, content), 5001);
  };
  const registry = await publish('old\n');
  const cwd = await createProject(subject, 'life');
  const write = (EDITED: string) => {
    const app = {
      image: '127.0.0.1:5001/life:1',
      command: shell(lifeScript),
      ...lifeKeys,
      environment: { EDITED },
      volumes: ['./out:/out', ...Object.values(storage).map(({ mount }) => mount)].flat(),
    };
    return writeFile(
      join(cwd, 'compose.yaml'),
      JSON.stringify({ services: { app }, volumes: { named: {} } }),
    );
  };
  let starts = 0;
  async function nextStart(cause: string) {
    const directory = join(cwd, 'out', String(++starts));
    await until(`the container has started after ${cause}`, () => existsSync(directory));
    assert.equal(
      Number(await readFile(join(cwd, 'out/count'), 'utf8')),
      starts,
      `starts after ${cause}`,
    );
    return (name: string) => readFile(join(directory, name), 'utf8');
  }
  await write('no');
  await apply(subject, cwd, 'up');
  await nextStart('the first deployment');
  const seen: Observation[] = [];
  for (const [event, { steps, loses, process: docker }] of Object.entries(events)) {
    for (const step of steps) {
      if (step === 'crash' || step === 'hang') await writeFile(join(cwd, 'out', step), '');
      else if (step === 'reboot') await others.then(subject.reboot);
      else if (step === 'edit') await write(event);
      else if (step === 'push') {
        registry.signal('SIGKILL');
        await registry.ended;
        await publish('new\n');
      } else await apply(subject, cwd, step);
    }
    const read = await nextStart(event);
    seen.push([`the process after ${event}`, await read('process'), docker]);
    for (const kind of Object.keys(storage))
      seen.push([
        `${kind} after ${event}`,
        await read(kind),
        loses.some((one) => one === kind) ? 'lost' : 'kept',
      ]);
  }
  const file = join(cwd, 'compose.yaml');
  await writeFile(file, (await readFile(file, 'utf8')).replaceAll('"named', '"renamed'));
  const { exitCode, stderr } = await execute(subject, cwd, 'up');
  seen.push([
    'another volume at a mount point',
    exitCode === 0 ? 'accepted' : stderr.replace(/.*--allow storage-change.*/s, 'refused'),
    'accepted',
  ]);
  await apply(subject, cwd, 'purge');
  return seen;
}

/** Fails with every observation that has neither Docker's value nor that of a listed difference. */
export async function compare(t: TestContext, subject: Subject): Promise<void> {
  const keys = observeKeys(t, subject);
  const seen = (await Promise.all([keys, observeEvents(t, subject, keys)])).flat();
  const listed = composeDifferences
    .filter(({ only = subject.kind }) => subject.kind !== 'compose' && only === subject.kind)
    .flatMap(({ observed = {} }) => Object.entries(observed));
  const expected = new Map([...seen.map(([name, , docker]) => [name, docker] as const), ...listed]);
  const actual = new Map(seen.map(([name, text]) => [name, text.trim().replace(/\s+/g, ' ')]));
  const wrong = [...expected].flatMap(([name, value]) =>
    actual.get(name) === value
      ? []
      : `${name}: expected "${value}", observed "${actual.get(name)}"`,
  );
  assert.ok(wrong.length === 0, wrong.join('\n'));
  const { kind, node, env } = subject;
  if (kind === 'compose') return;
  await until(
    'the files of all containers are deleted',
    () => readdirSync(join(node.home, 'attempts/layers')).length === 0,
  );
  if (kind === 'runc') return;
  const { stdout } = await node.machine.execute(
    'sh',
    ['-c', 'docker ps --all; docker images --all'],
    { env },
  );
  assert.doesNotMatch(stdout, /-kept-|muster-container|^<none>.*MB$/m);
}
