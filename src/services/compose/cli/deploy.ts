import { readFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { Cli } from '../../../cli/cli.ts';
import { readGiven } from '../../../cli/prompt.ts';
import { MusterError } from '../../../lib/errors.ts';
import { readEnvironment } from '../../../tasks/cli/run.ts';
import { parseVariables } from '../../../tasks/cli/spec.ts';
import { isPrivatePort } from '../../../tasks/model/port-spec.ts';
import type { TaskSpec } from '../../../tasks/model/spec.ts';
import type { ServiceView } from '../../api.ts';
import { countOf, serviceListView, untilReady } from '../../cli/actions.ts';
import type { ComposeService } from './keys.ts';
import { projectOf } from './project.ts';
import { type ComposeFile, readCompose } from './read.ts';

/**
 * `muster deploy -f compose.yaml`: each service once those that it needs are ready.
 * @param names of those that are wanted; none: all that have no profile
 */
export async function deployCompose(
  cli: Cli,
  path: string,
  names: readonly string[],
  { detach = false, adopt = false }: { readonly detach?: boolean; readonly adopt?: boolean },
): Promise<number> {
  const directory = dirname(resolve(path));
  const text = (await readGiven(path)).toString();
  const beside = await readFile(resolve(directory, '.env')).catch(() => Buffer.alloc(0));
  const env = { ...parseVariables(beside, '.env'), ...cli.env };
  const file = readCompose(text, path, env);
  const wanted = wantedOf(file, names);
  // All that can be wrong here, before anything is changed there.
  const project = await projectOf(file.name, directory, env);
  const services = [];
  for (const service of wanted) {
    const spec = await specOf(cli, service, directory);
    services.push({ name: service.name, spec, ...countOf(service.replicas) });
  }
  const secrets = await readSecrets(file, wanted, { directory, env });
  const client = await cli.client();
  const check = { project, services, secrets: [...secrets.keys()], adopt };
  const { adopt: adopted } = await client.request('POST /services/check-project', check);
  for (const [name, value] of secrets) await client.request('POST /secrets', { name, value });
  for (const note of wanted.flatMap(loopbackNotes)) await cli.note(note);
  const deployed: ServiceView[] = [];
  const problems: string[] = [];
  for (const planned of services) {
    const { name } = planned;
    const wish = { ...planned, project, adopt: adopted.includes(name) };
    const first = await client.request('POST /services', wish);
    const { service, problem } = detach
      ? { service: first, problem: null }
      : await untilReady(cli, client, first);
    deployed.push(service);
    if (problem !== null) problems.push(`${name}: ${problem}`);
    // What comes after it may need it.
    if (problem !== null) break;
  }
  await cli.showList(serviceListView, deployed, 'no services');
  for (const problem of problems) await cli.note(`muster: ${problem}`);
  return problems.length === 0 ? 0 : 1;
}

/** Explains how to reach each port that is private because it is bound to a loopback address. */
function loopbackNotes({ name, spec, loopbackPorts }: ComposeService): string[] {
  return [...loopbackPorts].flatMap(([number, host]) =>
    isPrivatePort(spec, `port_${number}`)
      ? `${name}: port ${number} is bound to ${host}, so it is private. ` +
        `To reach it from this machine, run: muster forward ${name} --port port_${number}`
      : [],
  );
}

/** In the order of the file, with all that they need. */
function wantedOf({ services }: ComposeFile, names: readonly string[]): readonly ComposeService[] {
  const unknown = names.find((name) => !services.some((service) => service.name === name));
  if (unknown !== undefined) {
    throw new MusterError('NOT_FOUND', `the file has no service ${unknown}`, {
      details: `there are: ${services.map(({ name }) => name).join(', ')}`,
    });
  }
  const first =
    names.length > 0 ? names : services.filter((it) => !it.isOptional).map((it) => it.name);
  const wanted = new Set(first);
  // Each stands behind those that it needs.
  for (const { name, needs } of services.toReversed()) {
    if (wanted.has(name)) for (const need of needs.keys()) wanted.add(need);
  }
  return services.filter(({ name }) => wanted.has(name));
}

async function specOf(cli: Cli, service: ComposeService, directory: string): Promise<TaskSpec> {
  const { entrypoint, command, env, envFiles, spec } = service;
  const flags = Object.entries(env).flatMap(([name, value]) => {
    if (value !== undefined) return `${name}=${value}`;
    return cli.env[name] === undefined ? [] : name;
  });
  const envFrom = envFiles.map((path) => resolve(directory, path));
  const variables = await readEnvironment(cli, { env: flags, envFrom });
  const words =
    spec.image !== undefined && entrypoint.length > 0
      ? { entrypoint: [...entrypoint], command: [...command] }
      : { command: [...entrypoint, ...command] };
  return { ...words, ...spec, env: variables };
}

/** Those whose values the file says where to find. */
async function readSecrets(
  { secrets }: ComposeFile,
  services: readonly ComposeService[],
  { directory, env }: { readonly directory: string; readonly env: NodeJS.Dict<string> },
): Promise<ReadonlyMap<string, string>> {
  const values = new Map<string, string>();
  for (const name of new Set(services.flatMap(({ spec }) => Object.keys(spec.secrets ?? {})))) {
    const { file, variable } = secrets.get(name) ?? {};
    const value =
      file === undefined
        ? env[variable ?? '']
        : (await readGiven(resolve(directory, file))).toString();
    if (value !== undefined) values.set(name, value);
    else if (variable !== undefined) {
      throw new MusterError('INVALID_ARGUMENT', `the secret ${name} has no value`, {
        details: `there is no variable ${variable} here`,
      });
    }
  }
  return values;
}
