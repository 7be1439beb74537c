/** The tour of `muster lab --demo`. It runs every command that it prints, and checks the results. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../client/muster-client.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError } from '../../lib/errors.ts';
import { programArguments } from '../../lib/subprocess.ts';
import { findProgram, startProgram, userEnvironment } from '../../lib/system/programs.ts';
import { type Cli, commandName } from '../cli.ts';
import { whileNoting } from '../progress.ts';

const stepMsMax = 120_000;
const pollMs = 250;
/** A service's port derives from its name, so a common name would collide with a real node's service. */
const serviceName = 'lab-demo';
const regionText = 'still here';

interface DemoLab {
  /** The controller's data directory. */
  readonly home: string;
  readonly client: MusterClient;
  readonly workers: readonly { name: string; pid: number; restart(): Promise<void> }[];
  /** Ends the tour early. */
  readonly signal: AbortSignal;
}

/** Fails before the lab starts if the tour could not finish. */
export function assertDemoCanRun(): void {
  if (findProgram('python3')) return;
  throw new MusterError('UNAVAILABLE', 'the web server of the demo requires python3', {
    suggestion: `install Python 3, or start an empty cluster with: ${commandName()} lab`,
  });
}

/** Runs the tour on three nodes, which all run again afterwards. Rejects if a step fails. */
export async function runDemo(cli: Cli, lab: DemoLab): Promise<void> {
  const { client } = lab;
  const tour = new Tour(cli, lab);
  // No other cluster on this machine responds with this text.
  const mark = `in run ${randomBytes(3).toString('hex')}`;
  const webServer = `echo Hello from $MUSTER_NODE ${mark} >index.html; exec python3 -m http.server -b 127.0.0.1 $PORT`;
  const service = () => client.request('GET /services/:id', { id: serviceName });
  const replicaNodes = async () =>
    ((await service()).tasks ?? []).filter((it) => it.is_ready).map(({ node }) => node);

  await tour.heading('Three nodes have formed a cluster');
  await tour.run('muster nodes list');

  await tour.heading('A service with two replicas, behind the gateway');
  await tour.run(
    `muster deploy ${serviceName} --replicas 2 --port http -- sh -c \\\n    '${webServer}'`,
  );
  const fetchPage = fetchCommand((await service()).address ?? '');
  await tour.capture(fetchPage, mark);
  const hosts = await replicaNodes();
  const victim = lab.workers.findLast(({ name }) => hosts.includes(name));
  if (victim === undefined) throw new Error('no worker runs a replica');
  const { name } = victim;

  await tour.heading(`A memory region on ${name}, with a copy on another node`);
  const handle = await tour.capture(`muster mem alloc 1m --replicas 2 --on ${name} --quiet`);
  await tour.run(`echo ${regionText} | muster mem write ${handle}`);

  await tour.heading('A batch over all three nodes');
  const array = await tour.capture(
    "muster map --detach --placement spread 'sleep 10; echo item {} ran on $MUSTER_NODE' ::: 1 2 3 4",
  );
  await tour.waitUntil(`${name} runs a part of the batch`, async () => {
    const tasks = await client.all('GET /tasks', { array, state: 'running' });
    return tasks.some(({ node }) => node === name);
  });

  await tour.heading(`${name} fails, with its replica, its region and its tasks`);
  const pids = await (await cli.daemonCode.commands()).processTree(victim.pid);
  try {
    // A short-lived process may have exited in the meantime.
    await tour.run(`kill -KILL ${pids.join(' ')} 2>/dev/null || true`);
    await tour.waitUntil('the cluster detects the failure', async () => {
      return (await client.request('GET /nodes/:id', { id: name })).state === 'offline';
    });
    await tour.run('muster nodes list');

    await tour.heading('The service still responds');
    await tour.capture(fetchPage, mark);
    await tour.waitUntil('the lost replica is replaced', async () => {
      return (await replicaNodes()).filter((node) => node !== name).length === 2;
    });
    await tour.run('muster services list');

    await tour.heading('The region has kept its data');
    await tour.waitUntil('the copy has taken over', async () => {
      const nodes = await client.request('GET /memory');
      return nodes.some(({ regions }) => regions.some((region) => !region.is_backup));
    });
    await tour.capture(`muster mem read ${handle} --length ${regionText.length}`, regionText);

    await tour.heading('The batch finishes on the other nodes');
    await tour.run(`muster wait ${array}`);
    await tour.run(`muster logs ${array}`);
    await tour.heading(`The service, the region and the batch survived. Restarting ${name} …`);
  } finally {
    // Only a running node can clean up after its killed tasks.
    await victim.restart();
  }
}

/** Some desktop distributions do not include curl. */
function fetchCommand(url: string): string {
  if (findProgram('curl')) return `curl -sS ${url}`;
  return `python3 -c 'import urllib.request as r; print(r.urlopen("${url}").read().decode())'`;
}

/** Prints command lines and runs them in a shell, in which `muster` uses the lab's cluster. */
class Tour {
  readonly #cli: Cli;
  readonly #lab: DemoLab;

  constructor(cli: Cli, lab: DemoLab) {
    this.#cli = cli;
    this.#lab = lab;
  }

  async heading(title: string): Promise<void> {
    await this.#cli.out.write(`\n${this.#cli.paint('strong', `# ${title}`)}\n`);
  }

  async run(line: string): Promise<void> {
    await this.#execute(line, 'inherit');
  }

  /** Like `run`, but also returns the output, which must contain `expected`. */
  async capture(line: string, expected = ''): Promise<string> {
    const output = (await this.#execute(line, 'pipe')).trim();
    await this.#cli.out.write(`${output}\n`);
    if (!output.includes(expected)) throw new Error(`the output lacks "${expected}": ${line}`);
    return output;
  }

  async waitUntil(event: string, hasHappened: () => Promise<boolean>): Promise<void> {
    await this.#cli.note(`waiting until ${event} …`);
    await whileNoting(this.#cli, 'still waiting', this.#poll(event, hasHappened));
  }

  async #poll(event: string, hasHappened: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + stepMsMax;
    while (!(await hasHappened())) {
      if (performance.now() > deadline) throw new Error(`timed out waiting until ${event}`);
      await delay(pollMs, undefined, { signal: this.#lab.signal });
    }
  }

  async #execute(line: string, stdout: 'inherit' | 'pipe'): Promise<string> {
    const { out, paint } = this.#cli;
    await out.write(`${paint('ok', '$')} ${line.replace('muster', commandName())}\n`);
    const muster = shellWords([process.execPath, ...programArguments(import.meta.url)]);
    // Variables such as MUSTER_SERVER would send the commands to another cluster.
    const inherited = Object.entries(userEnvironment()).filter(
      ([key]) => !key.startsWith('MUSTER_'),
    );
    const shell = startProgram('sh', ['-c', `muster() { ${muster} "$@"; }; ${line}`], {
      stdio: ['ignore', stdout, 'inherit'],
      detached: true,
      env: {
        ...Object.fromEntries(inherited),
        ...(!out.color && { NO_COLOR: '1' }),
        MUSTER_HOME: this.#lab.home,
        SHELL: '/bin/sh',
        no_proxy: '*',
      },
    });
    const signal = AbortSignal.any([this.#lab.signal, AbortSignal.timeout(stepMsMax)]);
    const output = shell.stdout ? text(shell.stdout) : '';
    await whileNoting(this.#cli, 'still running', once(shell, 'exit', { signal })).catch(() => {
      if (shell.pid !== undefined) process.kill(-shell.pid, 'SIGKILL');
    });
    if (shell.exitCode === 0) return await output;
    throw new Error(`the command ${signal.aborted ? 'timed out' : 'failed'}: ${line}`);
  }
}
