/** Translates the gateway settings of a project: those in `x-muster`, and those of the deployment. */

import type { AccessItem } from '../../../../domain/changes/allow.ts';
import { clusterRoles } from '../../../../domain/roles.ts';
import { publicPortNames } from '../../../../domain/tasks/port-spec.ts';
import { isDomainName } from '../../../../lib/domain-name.ts';
import { lookUp } from '../../../../lib/pick.ts';
import { findViolation } from '../../../../lib/validate.ts';
import { gatewayLimits } from '../../../gateway/limits.ts';
import { AccessRule, ExemptPaths, type SignIn } from '../../../gateway/model/access.ts';
import { idleMsMax, idleMsMin } from '../../../gateway/model/idle.ts';
import { ModelName } from '../../../gateway/model/model-routing.ts';
import { defaultGatewaySettings } from '../../../gateway/model/settings.ts';
import type { Value } from '../loader/value.ts';
import { assign, type Draft, type Scope, type ServiceOptions } from './draft.ts';
import { isOtherProtocol } from './network.ts';

/** Each setting with its key in `x-muster`, which is also its flag, except for the singular ones. */
const settings = [
  { field: 'auth', key: 'auth', flag: '--auth' },
  { field: 'domains', key: 'domains', flag: '--domain' },
  { field: 'models', key: 'models', flag: '--model' },
  { field: 'idle_ms', key: 'idle', flag: '--idle' },
  { field: 'sticky', key: 'sticky', flag: '--sticky' },
] as const;

export const gatewayKeys = settings.map(({ key }) => key);

/** Reads the gateway keys of `x-muster`. */
export function readGatewayKeys(
  {
    auth,
    domains,
    models,
    idle,
    sticky,
  }: { readonly [Key in (typeof gatewayKeys)[number]]?: Value },
  draft: Draft,
): void {
  const { options } = draft;
  assign(options, 'auth', auth && readAuth(auth));
  assign(options, 'domains', domains && readDomains(domains));
  if (options.domains) draft.fileDomains = { names: options.domains, origin: 'x-muster' };
  assign(options, 'models', models && readModels(models));
  assign(options, 'idle_ms', idle && readIdle(idle));
  assign(options, 'sticky', sticky?.boolean());
}

/**
 * Describes the new domains that the file requests, in the form of `outsideAccessOf`. They need approval,
 * because they open the service to the internet under a name that the file's author has chosen.
 */
export function fileDomainsOf(
  { fileDomains, options }: Draft,
  stored: readonly string[] = [],
): AccessItem[] {
  const names = (fileDomains?.names ?? []).filter((domain) => options.domains?.includes(domain));
  const items = newDomainsOf(names, stored);
  if (fileDomains?.origin !== 'labels') return items;
  const description = 'a public domain, without any restrictions of Traefik’s entry points';
  return items.map((item) => ({ ...item, description }));
}

export interface GatewayNames {
  readonly domains?: readonly string[] | undefined;
  readonly models?: readonly string[] | undefined;
}

/** Describes the domains and models that a restore would add to a service. */
export function newGatewayNamesOf(
  { domains, models = [] }: GatewayNames,
  stored: GatewayNames = {},
): AccessItem[] {
  const description = 'the name of a model, whose prompts the service would receive';
  return [
    ...newDomainsOf(domains, stored.domains),
    ...models
      .filter((model) => !stored.models?.includes(model))
      .map((model) => ({ name: `model:${model}`, description })),
  ];
}

function newDomainsOf(
  domains: readonly string[] = [],
  stored: readonly string[] = [],
): AccessItem[] {
  const description = 'a public domain, under which clients on the internet reach the service';
  return domains
    .filter((domain) => !stored.includes(domain))
    .map((domain) => ({ name: `domain:${domain}`, description }));
}

function readAuth(value: Value): SignIn | null | undefined {
  if (value.isList) return value.problem('expected true, false, or a mapping with role or users');
  if (!value.isMapping) return value.boolean() === false ? null : {};
  const { role, users, exempt_paths: exempt } = value.fields('role', 'users', 'exempt_paths');
  // Reject a key without a value. Ignoring it would make the rule admit every user.
  for (const [key, entry] of value.entries())
    if (entry.data === null) entry.problem(`${key} is empty: give it a value, or remove it`);
  const rule: SignIn = {};
  assign(rule, 'role', role?.choice(...clusterRoles));
  assign(rule, 'users', users?.texts());
  if (users?.isList && findViolation(AccessRule, rule)) {
    users.problem(
      `expected 1 to ${gatewayLimits.admittedUsersMax} user names, or API keys as key:NAME`,
    );
  }
  assign(rule, 'exempt_paths', exempt?.texts());
  if (exempt?.isList && findViolation(ExemptPaths, rule.exempt_paths))
    exempt.problem(
      `expected at most ${gatewayLimits.exemptPathsMax} paths such as /hooks, without wildcards`,
    );
  return rule;
}

function readDomains(value: Value): string[] {
  return (value.isList ? value.items() : [value]).flatMap((item) => {
    const domain = item.text()?.toLowerCase();
    if (domain === undefined || isDomainName(domain)) return domain ?? [];
    return item.recover([], 'expected a host name such as app.example.org');
  });
}

function readModels(value: Value): string[] {
  return (value.isList ? value.items() : [value]).flatMap((item) => {
    const model = item.text();
    if (model === undefined || !findViolation(ModelName, model)) return model ?? [];
    return item.recover([], 'expected a model name such as llama3.2:1b');
  });
}

function readIdle(value: Value): number | null | undefined {
  if (value.data === 'false') return null;
  const ms = value.durationMs();
  if (ms === undefined || (ms >= idleMsMin && ms <= idleMsMax)) return ms;
  return value.problem(
    `expected false, or a duration from ${idleMsMin / 1000}s to ${idleMsMax / 86_400_000}d`,
  );
}

/** The container port behind the service's URL, or undefined if it has no URL. */
export function routedPortOf({ spec }: Draft): number | undefined {
  return lookUp(spec.ports, publicPortNames(spec)[0])?.number;
}

/** A published database also has a URL, but sign-in would only cut off its clients. */
function isWebService(draft: Draft): boolean {
  const port = routedPortOf(draft);
  return port !== undefined && (!isOtherProtocol(port) || !!draft.at.get('x-muster')?.get('port'));
}

/** Whether the value turns a setting on. */
const isOn = (value: ServiceOptions[keyof ServiceOptions]) =>
  Array.isArray(value) ? value.length > 0 : Boolean(value);

const choosePort = 'set x-muster.port to the container port that serves HTTP';

/** Reports the settings in `x-muster` that the service's ports do not allow. */
export function checkGatewayKeys(draft: Draft): void {
  for (const { field, key } of settings) {
    const hasPort = field === 'idle_ms' ? draft.spec.ports : routedPortOf(draft);
    if (isOn(draft.options[field]) && hasPort === undefined)
      draft.at.get('x-muster')?.get(key)?.problem(`the service has no URL: ${choosePort}`);
  }
}

/**
 * Applies the settings of a deployment, which take precedence over `x-muster`. A setting is turned on
 * for the services that serve HTTP, and turned off for all services.
 */
export function applyGatewayOptions({ drafts, project }: Scope, requested: ServiceOptions): void {
  // The ports of an invalid file may be incomplete.
  if (project.diagnostics.problems.length > 0) return;
  const all = [...drafts.values()];
  const web = all.filter(isWebService);
  const at = project.root.get('services') ?? project.root;
  for (const { field, key, flag } of settings) {
    const value = requested[field];
    if (value === undefined) continue;
    if (isOn(value) && web.length === 0) {
      at.problem(`${flag} needs a service with a URL, but there is none: ${choosePort}`);
    } else if (isOn(value) && Array.isArray(value) && web.length > 1) {
      const keys = web.map((draft) => draft.key).join(', ');
      at.problem(
        `${flag} is ambiguous, because several services have a URL (${keys}): set x-muster.${key} on one of them`,
      );
    } else {
      for (const draft of isOn(value) ? web : all) {
        if (JSON.stringify(draft.options[field]) !== JSON.stringify(value))
          draft.at.get('x-muster')?.get(key)?.note('replaced by the option of this deployment');
        assign(draft.options, field, value);
      }
    }
  }
}

/**
 * Reports how clients can reach a project with sign-in without signing in, and what an idle timeout breaks.
 * @param stored Returns the settings that a service has from an earlier deployment, by its cluster name.
 */
export function reportGatewayGaps(
  { drafts }: Scope,
  stored: (name: string) => ServiceOptions | undefined,
): void {
  const all = [...drafts.values()];
  const effective = (draft: Draft) => ({
    ...defaultGatewaySettings,
    ...stored(draft.name),
    ...draft.options,
  });
  const protectedPort = (draft: Draft) => (effective(draft).auth ? routedPortOf(draft) : undefined);
  const namespaceOf = ({ key, spec }: Draft) => spec.project_network?.share ?? key;
  const hasSignIn = all.some((draft) => protectedPort(draft) !== undefined);
  for (const draft of all) {
    const { at, key, spec } = draft;
    const dependant = all.find(({ dependsOn }) => dependsOn.some(({ name }) => name === key));
    if (dependant && effective(draft).idle_ms !== null)
      at.note(`${key} sleeps only while ${dependant.key}, which depends on it, does not run`);
    if (effective(draft).models.length > 0 && effective(draft).auth === null)
      at.problem(
        'a service with models requires sign-in: set x-muster.auth, or deploy with --auth',
      );
    if (!hasSignIn) continue;
    if (spec.host_network) {
      at.get('network_mode')?.note(
        'sign-in does not protect the ports that the service opens on the node itself',
      );
    }
    const open = Object.values(spec.ports ?? {}).filter(
      (port) => !port.private && (port.protocol === 'udp' || port.number !== protectedPort(draft)),
    );
    const reachable = open.flatMap(({ number, protocol, publish }) => {
      if (protocol === 'udp') return `${number}/udp`;
      return publish !== undefined || number === routedPortOf(draft) ? String(number) : [];
    });
    const ports = at.get('ports') ?? at;
    const neighbour = all.find(
      (other) =>
        namespaceOf(other) === namespaceOf(draft) &&
        reachable.includes(String(protectedPort(other))),
    );
    if (neighbour) {
      ports.problem(
        `port ${protectedPort(neighbour)} would bypass the sign-in of ${neighbour.key}, which shares this network: remove the port`,
      );
    } else if (reachable.length > 0) {
      const list = [...new Set(reachable)];
      ports.note(
        `sign-in does not protect the container ${list.length === 1 ? 'port' : 'ports'} ${list.join(', ')}`,
      );
    }
  }
}
