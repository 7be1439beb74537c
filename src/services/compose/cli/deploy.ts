/** Handler for `muster deploy -f`, which deploys a Compose file. */
import { readFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { Cli } from '../../../cli/cli.ts';
import { readFileArgument } from '../../../cli/prompt.ts';
import { MusterError } from '../../../lib/errors.ts';
import { readEnvironment } from '../../../tasks/cli/prepare-spec.ts';
import { parseVariables } from '../../../tasks/cli/spec.ts';
import { isPrivatePort } from '../../../tasks/model/port-spec.ts';
import type { TaskSpec } from '../../../tasks/model/spec.ts';
import type { ServiceView } from '../../api.ts';
import { serviceListView } from '../../cli/columns.ts';
import { replicaCountFields, untilReady } from '../../cli/deployment.ts';
import type { ComposeService } from './keys.ts';
import { projectOf } from './project.ts';
import { type ComposeFile, readCompose } from './read.ts';

/**
 * Deploys the services in dependency order, waiting for each to become ready.
 * @param names The services to deploy. If empty, all services without a profile.
 */
export async function deployCompose(
  cli: Cli,
  path: string,
  names: readonly string[],
  {
    detach = false,
    adopt = false,
    allowUntrusted = false,
  }: { readonly detach?: boolean; readonly adopt?: boolean; readonly allowUntrusted?: boolean },
): Promise<number> {
  const directory = dirname(resolve(path));
  const text = (await readFileArgument(path)).toString();
  const dotEnv = await readFile(resolve(directory, '.env')).catch(() => Buffer.alloc(0));
  const env = { ...parseVariables(dotEnv, '.env'), ...cli.env };
  const file = readCompose(text, path, env);
  const selected = selectServices(file, names);
  // Validate everything before changing the cluster.
  const project = await projectOf(file.name, directory, env);
  const services = [];
  for (const service of selected) {
    const spec = {
      ...(await specOf(cli, service, directory)),
      ...(allowUntrusted && { allow_untrusted: true }),
    };
    services.push({ name: service.name, spec, ...replicaCountFields(service.replicas) });
  }
  const secrets = await readSecrets(file, selected, { directory, env });
  const client = await cli.client();
  const check = { project, services, secrets: [...secrets.keys()], adopt };
  await client.request('POST /services/check-project', check);
  for (const [name, value] of secrets) await client.request('POST /secrets', { name, value });
  for (const note of selected.flatMap(loopbackNotes)) await cli.note(note);
  const deployed: ServiceView[] = [];
  const problems: string[] = [];
  for (const planned of services) {
    const { name } = planned;
    const body = { ...planned, project, adopt };
    const first = await client.request('POST /services', body);
    const { service, problem } = detach
      ? { service: first, problem: null }
      : await untilReady(cli, client, first);
    deployed.push(service);
    if (problem !== null) problems.push(`${name}: ${problem}`);
    // Stop at the first failure, because later services may depend on this one.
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

/** Returns the selected services and their transitive dependencies, in deployment order. */
function selectServices(
  { services }: ComposeFile,
  names: readonly string[],
): readonly ComposeService[] {
  const unknown = names.find((name) => !services.some((service) => service.name === name));
  if (unknown !== undefined) {
    throw new MusterError('NOT_FOUND', `service ${unknown} is not defined in the file`, {
      details: `defined services: ${services.map(({ name }) => name).join(', ')}`,
    });
  }
  const first =
    names.length > 0 ? names : services.filter((it) => !it.isOptional).map((it) => it.name);
  const selected = new Set(first);
  // Each service comes after its dependencies in the list, so one pass in reverse finds them all.
  for (const { name, dependsOn } of services.toReversed()) {
    if (selected.has(name)) for (const need of dependsOn.keys()) selected.add(need);
  }
  return services.filter(({ name }) => selected.has(name));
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

/** Reads the values of the secrets that have a `file` or `environment` source. */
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
        : (await readFileArgument(resolve(directory, file))).toString();
    if (value !== undefined) values.set(name, value);
    else if (variable !== undefined) {
      throw new MusterError('INVALID_ARGUMENT', `the secret ${name} has no value`, {
        details: `the environment variable ${variable} is not set`,
      });
    }
  }
  return values;
}
