/** Handler for `muster docker run`. A container is a Compose project with one service. */
import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { ifVisible } from '../../client/workloads.ts';
import type { AccessItem } from '../../domain/changes/allow.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { deployText } from '../compose/deploy.ts';
import { runOneOff } from '../compose/run.ts';
import { onInterrupt } from '../environment.ts';
import { originOf } from '../origin.ts';
import { readTextArgument, requireConfirmation } from '../prompt.ts';
import { outcomeOf, withInterruptNote } from '../services/deployment.ts';
import { showLogs } from '../tasks/logs.ts';
import { taskExitCode } from '../tasks/notices.ts';
import { untilSucceeded } from '../volumes/operations.ts';
import { interactiveTaskName } from './containers.ts';
import {
  composeFileOf,
  describeByFlag,
  hostPathsOf,
  invalidLine,
  parseRunLine,
  type RunLine,
} from './run-line.ts';

const pollMs = 300;
/** Docker's exit status for a container that could not be started. */
const notStarted = 125;

export async function docker(cli: Cli, [verb, ...args]: readonly string[]): Promise<number> {
  if (verb === 'run') return await run(cli, parseRunLine(args));
  // A network exists while a container names it.
  if (verb === 'network' && /^create \w\S*$/.test(args.join(' '))) {
    await cli.out.write(`${args[1]}\n`);
    return 0;
  }
  throw new MusterError(
    'INVALID_ARGUMENT',
    `Muster has no equivalent of this docker ${verb} command`,
    {
      suggestion: 'run Docker itself on the node, or see: muster docker --help',
    },
  );
}

async function run(cli: Cli, line: RunLine): Promise<number> {
  const { flags } = line;
  const name = await unusedName(cli, line);
  // Only a task has standard input, and only a service has published ports and keeps its files.
  const isOneOff =
    !flags.has('detach') &&
    !flags.has('publish') &&
    (flags.has('interactive') || !flags.has('name'));
  if (isOneOff && !flags.has('rm')) {
    const loss = 'as with --rm, only the files in named volumes and host paths will remain';
    await cli.note(`muster: ${loss}; to keep the container, use run -dt and exec -it`);
    // A name shows that the user expects to return to the container.
    if (flags.has('name') && !flags.has('yes') && !(await requireConfirmation(cli, loss)))
      return notStarted;
  }
  const environment = await environmentOf(cli, line);
  const text = composeFileOf(line, name, {
    environment,
    ...(isOneOff && { scale: 0, tty: undefined }),
  });
  const node = flags.get('on')?.at(-1);
  const options = {
    project: name,
    yes: flags.has('yes'),
    allow: flags.get('allow') ?? [],
    ...(node && { node }),
  };
  const here = hostPathsOf(line).length > 0 ? await localNodeName(cli) : undefined;
  const isDeployed = await deployText(cli, text, options, {
    isApproved: (item, plan) => isTyped(line, item, node !== undefined || plan.node === here),
    describe: describeByFlag,
    invalid: invalidLine,
  });
  if (!isDeployed) return notStarted;
  if (flags.has('detach')) {
    if (flags.has('rm'))
      await cli.note(`muster: --rm does not apply with -d; later run: muster rm ${name}`);
    return await withInterruptNote(cli, `muster: ${name} is still starting`, () =>
      untilStarted(cli, name),
    );
  }
  if (!isOneOff && flags.has('interactive'))
    await cli.note(
      `muster: a container with ports has no standard input; for a shell, run: muster exec ${name}`,
    );
  const input = {
    project: name,
    name: interactiveTaskName(name),
    tty: flags.has('tty'),
    stdin: flags.has('interactive'),
  };
  try {
    return await (isOneOff ? runOneOff(cli, [name], input) : follow(cli, name));
  } finally {
    if (isOneOff || flags.has('rm'))
      await untilSucceeded(
        cli,
        (await cli.request('DELETE /projects/:id', { id: name, volumes: true })).id,
      );
  }
}

/** As in Docker, a file's values are literal, and a name alone passes on the caller's value, if any. */
async function environmentOf(
  cli: Cli,
  { flags }: RunLine,
): Promise<Record<string, string | undefined>> {
  const lines: string[] = [];
  for (const path of flags.get('env-file') ?? []) {
    const text = await readTextArgument(path, 'the --env-file');
    lines.push(...(text.match(/(?<=^[ \t]*)[^#\s].*/gm) ?? []));
  }
  const pairs = [...lines, ...(flags.get('env') ?? [])].map((entry) => entry.split(/=(.*)/s));
  return Object.fromEntries(pairs.map(([name = '', value = cli.env[name]]) => [name, value]));
}

/** Names the project and its service. Rejects with CONFLICT, because a deployment would replace them. */
async function unusedName(cli: Cli, { flags, image }: RunLine): Promise<string> {
  const repository = /([^/:@]+)(?:[:@][^/]*)?$/.exec(image)?.[1] ?? 'container';
  const given =
    flags.get('name')?.at(-1) ?? `${repository.slice(0, 32)}-${randomBytes(3).toString('hex')}`;
  const id = given.toLowerCase().replace(/[^a-z\d]+/g, '-');
  if ((await ifVisible(cli.request('GET /projects/:id', { id }))).length === 0) return id;
  throw new MusterError('CONFLICT', `the name ${id} is already in use`, {
    suggestion: `choose another name, or first run: muster rm ${id}`,
  });
}

async function localNodeName(cli: Cli): Promise<string | undefined> {
  const id = originOf(cli);
  return id && (await ifVisible(cli.request('GET /nodes/:id', { id })))[0]?.name;
}

/**
 * What the user has typed is its own approval. A path to which only a symbolic link leads is not, and
 * neither is the same path on a node that the user may not expect.
 */
function isTyped(line: RunLine, { name }: AccessItem, isNodeExpected: boolean): boolean {
  const [kind = '', value = ''] = name.split(/:(.*)/s);
  if (kind === 'read' || kind === 'write')
    return isNodeExpected && hostPathsOf(line).includes(value);
  return /^(cap_add|device|host-\w+|network|port|privileged|security_opt|ulimit|volume)$/.test(
    kind,
  );
}

/** As in Docker, it waits for the process, but not for its health check. */
async function untilStarted(cli: Cli, id: string): Promise<number> {
  for (let printed = ''; ; await delay(pollMs)) {
    const service = await cli.request('GET /services/:id', { id });
    const { reason } = service;
    const outcome = outcomeOf(service, service.version, 'started');
    if (outcome !== undefined) {
      if (outcome === null) await cli.out.write(`${id}\n`);
      else await cli.note(printable(`muster: ${id}: ${outcome}`));
      return outcome === null ? 0 : notStarted;
    }
    // Progress counters would otherwise print a line for each step.
    const gist = reason?.replace(/[\d.]+/g, '') ?? printed;
    if (gist !== printed) await cli.note(printable(`muster: ${id}: ${reason}`));
    printed = gist;
  }
}

/** Prints the output of a service until it ends, and resolves with its exit status. Ctrl-C stops it. */
async function follow(cli: Cli, id: string): Promise<number> {
  const client = await cli.client();
  const release = onInterrupt(null, () => {
    release();
    void succeeds(client.request('POST /services/:id/stop', { id }));
  });
  try {
    for (let printedId: string | undefined; ; await delay(pollMs)) {
      const {
        state,
        reason,
        owner,
        created_at: since,
      } = await client.request('GET /services/:id', { id });
      const [replica] = (await client.first('GET /tasks', { name: id, owner, since }, 1)).items;
      if (replica?.started_at && replica.id !== printedId) {
        printedId = replica.id;
        await showLogs(cli, [printedId], { follow: true });
      } else if (
        /^(completed|failed|stopped)$/.test(state) ||
        (state === 'failing' && !printedId)
      ) {
        if (replica && printedId) return taskExitCode(replica);
        await cli.note(printable(`muster: ${id}: ${reason ?? state}`));
        return notStarted;
      }
    }
  } finally {
    release();
  }
}
