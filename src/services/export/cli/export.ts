import type { Cli } from '../../../cli/cli.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { addressText } from '../../../cluster/gossip/model/swim/address.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ServiceView } from '../../api.ts';

export interface ExportOptions {
  readonly format: 'caddy' | 'haproxy' | 'kubernetes';
  readonly domain?: string;
}

/** Prints what another program is to know of the services: of those that are named, or of all. */
export async function exportServices(
  cli: Cli,
  names: readonly string[],
  { format, domain }: ExportOptions,
): Promise<void> {
  if (domain !== undefined && !/^([a-z0-9-]+\.)*[a-z0-9-]+$/i.test(domain)) {
    throw new MusterError('INVALID_ARGUMENT', `--domain: '${domain.slice(0, 64)}' is no domain`, {
      suggestion: 'write --domain example.org',
    });
  }
  const client = await cli.client();
  const wanted =
    names.length > 0 ? names : (await client.all('GET /services')).map(({ name }) => name);
  const services = await Promise.all(
    wanted.map((id) => client.request('GET /services/:id', { id })),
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
    throw new MusterError('INVALID_ARGUMENT', 'a proxy needs the domain that people type', {
      suggestion: `muster services export --format ${format} --domain example.org`,
    });
  }
  const names = services.filter(({ url }) => url !== null).map(({ name }) => name);
  const nodes = await client.all('GET /nodes');
  const gateways = nodes.flatMap(({ address: host, gateway_port: port, state }) =>
    host === null || port === null || state === 'removed' ? [] : addressText({ host, port }),
  );
  if (names.length === 0 || gateways.length === 0) {
    throw new MusterError('NOT_FOUND', 'no service can be opened now', {
      details: 'a proxy leads to services with a port, through nodes that are there',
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
  const isPossible = ({ spec }: ServiceView) =>
    spec?.image !== undefined && !spec.image.startsWith('./');
  for (const service of services) {
    if (isPossible(service)) continue;
    await cli.note(`${service.name} is left out: Kubernetes runs images of registries only`);
  }
  const exported = services.filter(isPossible);
  const linkedAt = (name: string) => exported.flatMap(({ spec }) => spec?.links?.[name] ?? []);
  const linkedBy = (name: string) =>
    exported.filter(({ spec }) => Object.hasOwn(spec?.links ?? {}, name)).map((one) => one.name);
  return exported
    .map((one) => kubernetesObjects(one, domain, linkedAt(one.name), linkedBy(one.name)))
    .join('');
}

/** What a proxy in front of the cluster is to know. */
export interface ProxyPlan {
  /** Of the services that it opens. */
  readonly names: readonly string[];
  /** Where people look for them: `example.org` makes `web.example.org`. */
  readonly domain: string;
  /** `host:port` of each gateway that can be reached. */
  readonly gateways: readonly string[];
}

const about = (program: string, { domain }: ProxyPlan, directory: string) =>
  `# Services of Muster for the internet, as they are now: nodes that join later are to be added.
# Made by: muster services export --format ${program} --domain ${domain}
# The CA of the cluster has to be there: muster ca show --pem > ${directory}/muster-ca.pem
`;

/** A Caddyfile. Caddy gets the certificates for visitors by itself. */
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
  return about('caddy', plan, directory) + sites.join('');
}

/** A haproxy.cfg. */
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
  return `${about('haproxy', plan, directory)}# Certificates for visitors, each with its key in one file, stand in ${directory}/certs

global
	maxconn 10000

defaults
	mode http
	timeout connect 5s
	timeout client 1m
	timeout server 10m
	timeout tunnel 1h
	timeout http-request 30s

frontend visitors
	bind :80
	bind :443 ssl crt ${directory}/certs alpn h2,http/1.1
	http-request redirect scheme https unless { ssl_fc }
${rules.join('')}${backends.join('')}`;
}
