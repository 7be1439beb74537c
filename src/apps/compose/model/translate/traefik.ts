/**
 * Turns the Traefik labels of a service into a gateway route. The gateway serves all paths of a service
 * alike, so a service gets a route only if every router for it and for its host names can be honoured.
 */

import { isDomainName, isPrivateDomain, isWithin } from '../../../../lib/domain-name.ts';
import type { LoadedProject } from '../loader/load.ts';
import type { Value } from '../loader/value.ts';
import { type Draft, textEntries } from './draft.ts';

/** By name in lower case, without the prefix `traefik.`. */
type Labels = ReadonlyMap<string, string>;

function labelsOf(service: Value): Labels {
  const entries = [service.get('deploy')?.get('labels'), service.get('labels')].flatMap((labels) =>
    labels?.isMapping ? Object.entries(textEntries(labels)) : [],
  );
  return new Map(
    entries.flatMap(([name, value]) =>
      /^traefik\./i.test(name)
        ? [[name.slice('traefik.'.length).toLowerCase(), value.trim()] as const]
        : [],
    ),
  );
}

const isEnabled = (labels: Labels) => !/^(false|f|0)$/i.test(labels.get('enable') ?? '');

function valuesAt(labels: Labels, name: RegExp): string[] {
  return [...new Set([...labels].flatMap(([key, value]) => (name.test(key) ? value : [])))];
}

const rulesOf = (labels: Labels) => valuesAt(labels, /^http\.routers\.[^.]+\.rule$/);

/** The host names among the arguments of the rules. */
function hostsOf(labels: Labels): string[] {
  const texts = rulesOf(labels).flatMap((rule) => rule.toLowerCase().split(/[`"]/));
  return [...new Set(texts.filter((text) => /^[a-z0-9][\w.-]*$/.test(text)))];
}

function matchesOnlyHosts(rule: string): boolean {
  const terms = rule.replace(/\s/g, '').replaceAll('"', '`').replaceAll('&&PathPrefix(`/`)', '');
  return terms.split('||').every((term) => /^\(?Host\(`[\w.-]+`(,`[\w.-]+`)*\)\)?$/i.test(term));
}

/** The parts of Traefik's configuration that concern several services. */
export function traefikContextOf({ services }: LoadedProject) {
  const all = [...services]
    .map(([key, at]) => ({ key, labels: labelsOf(at) }))
    .filter(({ labels }) => isEnabled(labels));
  const definitions = all
    .flatMap(({ labels }) => [...labels.keys()])
    .filter((name) => name.startsWith('http.middlewares.'))
    .map((name) => name.split('.').slice(2));
  // The gateway always redirects to HTTPS, and no application depends on compression.
  const honoured = [...Map.groupBy(definitions, ([name]) => name)].flatMap(([name = '', uses]) =>
    uses.every(([, type]) => type === 'redirectscheme' || type === 'compress') ? name : [],
  );
  const settings = [...services.values()].flatMap((at) => [
    ...(at.get('command')?.texts() ?? []),
    ...(at.get('environment')?.entries().keys() ?? []),
  ]);
  const routed = all.flatMap(({ key, labels }) => hostsOf(labels).map((host) => ({ key, host })));
  return {
    honoured: new Set(honoured),
    hasSocketProxy: services
      .values()
      .some((at) => at.get('image')?.text()?.includes('socket-proxy')),
    byHost: Map.groupBy(routed, ({ host }) => host),
    guardsEntryPoint: settings.some((text) =>
      /^(--|traefik_)entrypoints[._][\w-]+[._]http[._](middlewares|tls[._]options)/i.test(text),
    ),
  };
}

export type TraefikContext = ReturnType<typeof traefikContextOf>;

/** Describes what keeps the gateway from doing what Traefik would do, or returns undefined. */
function obstacleOf({ at }: Draft, labels: Labels, context: TraefikContext): string | undefined {
  const middleware = valuesAt(labels, /^http\.routers\.[^.]+\.middlewares/)
    .flatMap((list) => list.split(',').map((name) => name.trim()))
    .find(
      (name) =>
        name !== '' && !context.honoured.has(name.toLowerCase().replace(/@(docker|swarm)$/, '')),
    );
  if (middleware !== undefined) return `the gateway cannot apply the middleware ${middleware}`;
  if (context.guardsEntryPoint)
    return 'the gateway cannot apply the middlewares or TLS options of an entry point';
  if (valuesAt(labels, /^http\.routers\.[^.]+\.tls\.options$/).length > 0)
    return 'the gateway cannot apply TLS options';
  const rule = rulesOf(labels).find((one) => !matchesOnlyHosts(one));
  if (rule !== undefined) return `the gateway selects services only by host name, not by ${rule}`;
  const shared = hostsOf(labels).find((host) => context.byHost.get(host)?.length !== 1);
  if (shared !== undefined) return `several services use the host name ${shared}`;
  const target = valuesAt(labels, /^http\.routers\.[^.]+\.service$/).find((one) =>
    /@(?!docker|swarm)/.test(one),
  );
  if (target !== undefined) return `the router leads to ${target}`;
  // Labels such as `server.url` and `weighted` lead to other servers than the labelled container.
  const elsewhere = labels
    .keys()
    .find((name) =>
      /^http\.services\.[^.]+\.(?!loadbalancer\.)|\.loadbalancer\.servers?[.[](?!(port|scheme|weight)$)/.test(
        name,
      ),
    );
  if (elsewhere !== undefined) return `the gateway cannot apply the label traefik.${elsewhere}`;
  if (at.get('label_file')) return 'label_file is not read, and could add a middleware';
  const mode = at.get('network_mode')?.data;
  return mode === 'host' || mode === 'none' ? `the service has network_mode: ${mode}` : undefined;
}

function portOf({ spec }: Draft, labels: Labels): number | undefined {
  const labelled = valuesAt(labels, /^http\.services\.[^.]+\.loadbalancer\.server\.port$/).map(
    Number,
  );
  const declared = Object.values(spec.ports ?? {}).flatMap((one) =>
    one.protocol ? [] : (one.number ?? []),
  );
  const [port = 0, other] = new Set(labelled.length > 0 ? labelled : declared);
  return other === undefined && Number.isInteger(port) && port > 0 && port < 65_536
    ? port
    : undefined;
}

const isPublicName = (host: string) =>
  isDomainName(host) && !isPrivateDomain(host) && !isWithin(host, 'localhost');

/** Sets the service's domains, and returns the port for its URL. `x-muster` replaces the labels. */
export function readTraefikRoute(draft: Draft, context: TraefikContext): number | undefined {
  const { at, options, spec, name } = draft;
  const labels = labelsOf(at);
  const place = at.get('labels') ?? at;
  if (valuesAt(labels, /^(tcp|udp)\.routers\./).length > 0)
    place.note('the TCP and UDP routers of Traefik are not applied: publish their ports');
  if (rulesOf(labels).length === 0 || at.get('x-muster')?.get('port') || options.domains)
    return undefined;
  // Withdraw the domains of an earlier deployment, whose labels may have had no middleware.
  options.domains = [];
  if (!isEnabled(labels)) return undefined;
  const port = portOf(draft, labels);
  const obstacle =
    obstacleOf(draft, labels, context) ??
    (port === undefined ? 'the labels do not select one port' : undefined);
  if (obstacle !== undefined) {
    const text = `the Traefik route is not published, because ${obstacle}. Define the route with port, domains and auth in x-muster, or set the label traefik.enable=false`;
    const isReachable =
      at.get('network_mode')?.data === 'host' ||
      Object.values(spec.ports ?? {}).some(({ publish }) => publish !== undefined);
    if (isReachable) place.note(text);
    else place.problem(text);
    return undefined;
  }
  const hosts = hostsOf(labels);
  options.domains = hosts.filter(isPublicName);
  draft.fileDomains = { names: options.domains, origin: 'labels' };
  for (const host of hosts.filter((one) => !isPublicName(one))) {
    const [label] = host.split('.');
    if (label !== name)
      place.note(
        `the service is at ${name}.local; to serve ${host}, set x-muster.name to ${label}`,
      );
  }
  return port;
}

/** Rejects a reverse proxy that finds its backends through the Docker API, because it would find none. */
export function checkDockerDiscovery(
  { at, spec, container }: Draft,
  { hasSocketProxy }: TraefikContext,
): void {
  const image = /(?:^|\/)(traefik|nginx-proxy|docker-gen|caddy-docker-proxy)(?:[:@]|$)/.exec(
    spec.image ?? '',
  )?.[1];
  const settings = [...spec.command, ...Object.entries(spec.env ?? {}).map((it) => it.join('='))];
  const hasSetting = (pattern: string) =>
    settings.some((text) => new RegExp(`^(--|traefik_)providers[._]${pattern}`, 'i').test(text));
  const isOff = (provider: string) => hasSetting(`${provider}=(false|f|0)$`);
  const hasProvider = ['docker', 'swarm'].some((name) => hasSetting(name) && !isOff(name));
  if (!hasProvider && isOff('docker')) return;
  // The provider may also be enabled in a file.
  const hasSocket = container.host_paths?.some(({ source }) =>
    /(docker|podman)\.sock$/.test(source),
  );
  if (!hasProvider && !(image && (hasSocket || hasSocketProxy))) return;
  at.problem(
    `${image ?? 'traefik'} would find no services through the Docker API. Remove this service, because the gateway serves Traefik labels and x-muster.domains; or remove its Docker provider and socket, and route to http://SERVICE:PORT in a configuration file`,
  );
}
