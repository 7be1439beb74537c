/** Handler for `muster services export`, and generators for Caddy and HAProxy configuration. */

import type { Cli } from '../../../cli/cli.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { MusterError } from '../../../lib/errors.ts';
import { addressText } from '../../../lib/ip-address.ts';
import type { ServiceView } from '../../api.ts';
import { podSettingsOf } from './container-settings.ts';

export interface ExportOptions {
  readonly format: 'caddy' | 'haproxy' | 'kubernetes';
  readonly domain?: string;
}

/** Prints the named services, or all of them, in the selected format. */
export async function exportServices(
  cli: Cli,
  names: readonly string[],
  { format, domain }: ExportOptions,
): Promise<void> {
  if (domain !== undefined && !/^([a-z0-9-]+\.)*[a-z0-9-]+$/i.test(domain)) {
    throw new MusterError('INVALID_ARGUMENT', `--domain: invalid domain '${domain.slice(0, 64)}'`, {
      suggestion: 'use the form --domain example.org',
    });
  }
  const client = await cli.client();
  const selected =
    names.length > 0 ? names : (await client.all('GET /services')).map(({ name }) => name);
  const services = await Promise.all(
    selected.map((id) => client.request('GET /services/:id', { id })),
  );
  const text =
    format === 'kubernetes'
      ? await forKubernetes(cli, services, domain)
      : await forProxy(client, services, format, domain);
  await cli.out.write(text);
}

async function forProxy(
  client: MusterClient,
  services: readonly ServiceView[],
  format: 'caddy' | 'haproxy',
  domain: string | undefined,
): Promise<string> {
  if (domain === undefined) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      '--domain is required for a reverse proxy configuration',
      {
        suggestion: `muster services export --format ${format} --domain example.org`,
      },
    );
  }
  const names = services.filter(({ url }) => url !== null).map(({ name }) => name);
  const nodes = await client.all('GET /nodes');
  const gateways = nodes.flatMap(
    ({ address: host, gateway_port: port, state, outbound_only: isOutbound }) =>
      host === null || port === null || state === 'removed' || isOutbound
        ? []
        : addressText({ host, port }),
  );
  if (names.length === 0 || gateways.length === 0) {
    throw new MusterError('NOT_FOUND', 'no reachable services to export', {
      details: 'a reverse proxy needs a service with a public port and a node that runs a gateway',
      suggestion: 'see: muster services list',
    });
  }
  return (format === 'caddy' ? caddyfile : haproxyConfig)({ names, domain, gateways });
}

async function forKubernetes(
  cli: Cli,
  services: readonly ServiceView[],
  domain: string | undefined,
): Promise<string> {
  const { kubernetesObjects } = await import('./kubernetes.ts');
  const isExportable = ({ spec }: ServiceView) =>
    spec?.image !== undefined && !spec.image.startsWith('./');
  for (const service of services) {
    if (isExportable(service)) continue;
    await cli.note(`skipped ${service.name}: Kubernetes can only run images from a registry`);
  }
  const exported = services.filter(isExportable);
  const guarded = exported.find(({ auth }) => auth !== null);
  if (guarded) {
    throw new MusterError('INVALID_ARGUMENT', `cannot export ${guarded.name}, which uses --auth`, {
      details: 'the manifests would admit everyone',
      suggestion: 'name the other services to export, or first use --no-auth',
    });
  }
  for (const { name, spec } of exported) {
    const { omitted } = podSettingsOf(spec?.container);
    if (spec?.isolation === 'microvm')
      await cli.note(`${name}: to keep it in a microVM, add a runtimeClassName such as kata`);
    if ((spec?.sync ?? spec?.setup) !== undefined)
      await cli.note(`${name}: --sync and --setup are not exported; build them into the image`);
    if (omitted.length > 0)
      await cli.note(`${name}: Kubernetes has no equivalent of: ${omitted.join(', ')}`);
    if ((spec?.restart ?? 'always') !== 'always')
      await cli.note(`${name}: Kubernetes always restarts it; use a Job for work that runs once`);
    if (spec?.project_network === undefined) continue;
    await cli.note(
      `${name}: its project network is not exported; in Kubernetes, other services reach it only as ${name}, on its declared ports`,
    );
  }
  const linkedAt = (name: string) => exported.flatMap(({ spec }) => spec?.links?.[name] ?? []);
  const linkedBy = (name: string) =>
    exported.filter(({ spec }) => Object.hasOwn(spec?.links ?? {}, name)).map((one) => one.name);
  return exported
    .map((one) => kubernetesObjects(one, domain, linkedAt(one.name), linkedBy(one.name)))
    .join('');
}

/** Input for generating the configuration of a reverse proxy in front of the cluster. */
export interface ProxyPlan {
  /** Names of the services to expose. */
  readonly names: readonly string[];
  /** Public domain: with `example.org`, service `web` is served at `web.example.org`. */
  readonly domain: string;
  /** `host:port` of each gateway. */
  readonly gateways: readonly string[];
}

const headerComment = (program: string, { domain }: ProxyPlan, directory: string) =>
  `# Exposes Muster services to the internet. Regenerate this file when nodes or services change.
# Generated by: muster services export --format ${program} --domain ${domain}
# Install the cluster CA first: muster ca show --pem > ${directory}/muster-ca.pem
`;

/** Generates a Caddyfile. Caddy obtains the public certificates automatically. */
export function caddyfile(plan: ProxyPlan): string {
  const directory = '/etc/caddy';
  const sites = plan.names.map(
    (name) => `
${name}.${plan.domain} {
	reverse_proxy ${plan.gateways.map((gateway) => `https://${gateway}`).join(' ')} {
		lb_policy least_conn
		lb_try_duration 5s
		fail_duration 10s
		transport http {
			tls_trusted_ca_certs ${directory}/muster-ca.pem
			tls_server_name ${name}.local
		}
	}
}
`,
  );
  return headerComment('caddy', plan, directory) + sites.join('');
}

/** Generates a haproxy.cfg. */
export function haproxyConfig(plan: ProxyPlan): string {
  const directory = '/etc/haproxy';
  const rules = plan.names.map(
    (name) => `	use_backend ${name} if { req.hdr(host),field(1,:) -i ${name}.${plan.domain} }\n`,
  );
  const backends = plan.names.map((name) => {
    const tls = `ssl verify required ca-file ${directory}/muster-ca.pem sni str(${name}.local)`;
    const check = `check check-sni ${name}.local inter 5s`;
    const servers = plan.gateways.map(
      (gateway, at) => `	server node${at + 1} ${gateway} ${tls} ${check}\n`,
    );
    return `
backend ${name}
	balance leastconn
	option redispatch
${servers.join('')}`;
  });
  return `${headerComment('haproxy', plan, directory)}# Put the public certificates in ${directory}/certs, each in one file with its key.

global
	maxconn 10000

defaults
	mode http
	timeout connect 5s
	timeout client 1m
	timeout server 10m
	timeout tunnel 1h
	timeout http-request 30s

frontend public
	bind :80
	bind :443 ssl crt ${directory}/certs alpn h2,http/1.1
	http-request redirect scheme https unless { ssl_fc }
${rules.join('')}${backends.join('')}`;
}
