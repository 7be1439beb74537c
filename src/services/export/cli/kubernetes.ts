/** Converts a service to Kubernetes manifests. */

import type { Deployment, StatefulSet } from 'kubernetes-types/apps/v1.js';
import type {
  Container,
  EnvVar,
  PersistentVolumeClaim,
  Probe,
  Service,
  Volume,
  VolumeMount,
} from 'kubernetes-types/core/v1.js';
import type { Ingress, NetworkPolicy } from 'kubernetes-types/networking/v1.js';
import { stringify } from 'yaml';
import { publishAddressOf } from '../../../tasks/model/port-spec.ts';
import { mountedVolumesOf, volumesOf } from '../../../tasks/model/storage-spec.ts';
import type { ServiceView } from '../../api.ts';
import { podSettingsOf } from './container-settings.ts';
import { podStorageOf } from './storage.ts';

type Spec = NonNullable<ServiceView['spec']>;

/**
 * Ports that have only a name are numbered from here, because Muster would give them any free port.
 */
const firstPort = 8080;
const secretDirectory = '/run/secrets/';

/**
 * Returns the service's manifests as YAML. Each secret must already exist in Kubernetes, with its
 * value under the key `value`.
 * @param service Must include its spec, which must have an image.
 * @param domain Domain for the Ingress. If absent, no Ingress is generated.
 * @param linkedAt Ports on which other services link to this one.
 * @param linkedBy Names of the services that link to this one, which may reach its private ports.
 */
export function kubernetesObjects(
  service: ServiceView,
  domain?: string,
  linkedAt: readonly number[] = [],
  linkedBy: readonly string[] = [],
): string {
  const { name, spec, replicas } = service;
  if (spec === undefined) throw new Error('the service has no spec');
  const labels = { app: name };
  const ports = portsOf(spec);
  const settings = podSettingsOf(spec.container);
  const entry = ports.find(isRoutable);
  const pod = {
    replicas,
    selector: { matchLabels: labels },
    template: {
      metadata: { labels },
      spec: {
        ...(spec.grace_ms !== undefined && {
          terminationGracePeriodSeconds: Math.ceil(spec.grace_ms / 1000),
        }),
        ...(spec.requirements?.architecture !== undefined && {
          nodeSelector: { 'kubernetes.io/arch': architectureOf(spec.requirements.architecture) },
        }),
        ...(spec.host_network && { hostNetwork: true }),
        ...settings.pod,
        containers: [containerOf(name, spec, ports)],
        ...ifNotEmpty('volumes', [
          ...secretVolumesOf(spec),
          ...podStorageOf(name, spec).map(({ volume }) => volume),
          ...settings.volumes,
        ]),
      },
    },
  };
  const common = { apiVersion: 'apps/v1' as const, metadata: { name, labels } };
  const claims = mountedVolumesOf(spec).map(claimOf);
  const objects = [
    // Volumes need a StatefulSet, which gives each replica its own claims.
    claims.length === 0
      ? ({ ...common, kind: 'Deployment', spec: pod } satisfies Deployment)
      : ({
          ...common,
          kind: 'StatefulSet',
          spec: { serviceName: name, ...pod, volumeClaimTemplates: claims },
        } satisfies StatefulSet),
    ...(ports.length === 0 ? [] : [serviceOf(name, labels, ports, linkedAt)]),
    ...(entry === undefined || domain === undefined
      ? []
      : [ingressOf(name, domain, servicePortOf(entry, ports))]),
    ...(ports.some(({ isPrivate }) => isPrivate) ? [policyOf(name, ports, linkedBy)] : []),
  ];
  return objects.map((object) => `---\n${stringify(object)}`).join('');
}

interface NamedPort {
  readonly name: string;
  readonly number: number;
  readonly isPrivate: boolean;
  /** Absent: TCP. */
  readonly protocol?: 'UDP';
}

/**
 * Returns the spec's ports, each with a number. The Ingress routes to the first one that is not
 * private.
 */
function portsOf({ ports = {} }: Spec): readonly NamedPort[] {
  let free = firstPort;
  const taken = new Set(Object.values(ports).map(({ number }) => number));
  return Object.entries(ports).map(([name, port]) => {
    const isPrivate = port.private === true || publishAddressOf(port) !== undefined;
    // A public port must not get the number of a private port.
    while (taken.has(free)) free++;
    return {
      name,
      number: port.number ?? free++,
      isPrivate,
      ...(port.protocol === 'udp' && { protocol: 'UDP' }),
    };
  });
}

function protocolOf({ protocol }: NamedPort) {
  return protocol && { protocol };
}

function isRoutable({ isPrivate, protocol }: NamedPort): boolean {
  return !isPrivate && protocol === undefined;
}

function containerOf(name: string, spec: Spec, ports: readonly NamedPort[]): Container {
  const { image = '', entrypoint = [], command } = spec;
  const resources = { ...spec.resources, ...spec.limits };
  const numbers = new Map(ports.map((port) => [`MUSTER_PORT_${port.name.toUpperCase()}`, port]));
  const [first] = ports;
  const probed = ports.find(({ protocol }) => protocol === undefined);
  if (first !== undefined) numbers.set('PORT', first);
  const known = [...numbers].map(([variable, port]) => [variable, String(port.number)] as const);
  const limits = {
    ...(resources.cpus !== undefined && { cpu: String(resources.cpus) }),
    ...(resources.memory_bytes !== undefined && { memory: String(resources.memory_bytes) }),
    ...(resources.gpus !== undefined && { 'nvidia.com/gpu': String(resources.gpus) }),
  };
  const settings = podSettingsOf(spec.container);
  const mounts: VolumeMount[] = [
    ...settings.mounts,
    ...podStorageOf(name, spec).map(({ mount }) => mount),
    ...volumesOf(spec).map((mount) => ({
      name: nameOf(mount.name),
      mountPath: mount.target,
      ...(mount.read_only && { readOnly: true }),
      ...(mount.subpath !== undefined && { subPath: mount.subpath }),
    })),
    ...secretFilesOf(spec).map(([secret, path]) => {
      return { name: nameOf(secret), mountPath: path, subPath: 'value', readOnly: true };
    }),
  ];
  return {
    name,
    image,
    ...ifNotEmpty('command', entrypoint),
    ...ifNotEmpty(
      'args',
      command.map((word) => known.reduce(withPort, word.replaceAll('$(', '$$$$('))),
    ),
    env: [
      ...known.map(([variable, value]) => ({ name: variable, value })),
      ...Object.entries(spec.env ?? {}).map(([variable, value]) => ({ name: variable, value })),
      ...secretVariablesOf(spec),
    ],
    ...ifNotEmpty(
      'ports',
      ports.map((port) => ({
        name: portName(port),
        containerPort: port.number,
        ...protocolOf(port),
      })),
    ),
    ...(Object.keys(limits).length > 0 && { resources: { limits } }),
    ...settings.container,
    ...((probed ?? spec.health?.command) !== undefined &&
      !spec.health?.disable &&
      // Kubernetes does not run the health check of an image.
      spec.health?.from_image !== 'or_none' && { readinessProbe: probeOf(spec, probed?.number) }),
    ...ifNotEmpty('volumeMounts', mounts),
  };
}

/** Substitutes `$PORT` and `${PORT}`, as Muster does. */
function withPort(word: string, [variable, value]: readonly [string, string]): string {
  return word.replaceAll(new RegExp(`\\$(?:${variable}\\b|\\{${variable}\\})`, 'g'), value);
}

function secretVariablesOf({ secrets = {} }: Spec): readonly EnvVar[] {
  return Object.entries(secrets)
    .filter(([, place]) => !place.startsWith(secretDirectory))
    .map(([secret, name]) => {
      return { name, valueFrom: { secretKeyRef: { name: nameOf(secret), key: 'value' } } };
    });
}

function secretFilesOf({ secrets = {} }: Spec): readonly (readonly [string, string])[] {
  return Object.entries(secrets).filter(([, place]) => place.startsWith(secretDirectory));
}

function secretVolumesOf(spec: Spec): readonly Volume[] {
  return secretFilesOf(spec).map(([secret]) => {
    return { name: nameOf(secret), secret: { secretName: nameOf(secret) } };
  });
}

function probeOf({ health = {} }: Spec, port = 0): Probe {
  const { http: path, command } = health;
  return {
    ...(path !== undefined && { httpGet: { path, port } }),
    ...(command !== undefined && { exec: { command: [...command] } }),
    ...(path === undefined && command === undefined && { tcpSocket: { port } }),
    periodSeconds: Math.ceil((health.interval_ms ?? 5000) / 1000),
    timeoutSeconds: Math.ceil((health.timeout_ms ?? 5000) / 1000),
    ...(health.retries !== undefined && { failureThreshold: health.retries }),
  };
}

function claimOf(volume: string): PersistentVolumeClaim {
  return {
    metadata: { name: nameOf(volume) },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Gi' } } },
  };
}

function serviceOf(
  name: string,
  selector: Readonly<Record<string, string>>,
  ports: readonly NamedPort[],
  linkedAt: readonly number[],
): Service {
  const declared = ports.map((port) => {
    return {
      name: portName(port),
      port: servicePortOf(port, ports),
      targetPort: port.number,
      ...protocolOf(port),
    };
  });
  const others = new Set(linkedAt.filter((port) => !declared.some((one) => one.port === port)));
  const linked = [...others].map((port) => {
    const target = ports.find(({ number }) => number === port) ?? ports[0];
    return { name: `link-${port}`, port, targetPort: target?.number ?? port };
  });
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name },
    spec: { selector: { ...selector }, ports: [...declared, ...linked] },
  };
}

/** The first public port is port 80 of the Service, unless another port has that number. */
function servicePortOf(port: NamedPort, ports: readonly NamedPort[]): number {
  const isEntry = port === ports.find(isRoutable);
  return isEntry && !ports.some(({ number }) => number === 80) ? 80 : port.number;
}

/** Allows all clients on the public ports, and only linked services on the private ports. */
function policyOf(
  name: string,
  ports: readonly NamedPort[],
  linkedBy: readonly string[],
): NetworkPolicy {
  const open = ports.flatMap((port) =>
    port.isPrivate ? [] : [{ port: port.number, ...protocolOf(port) }],
  );
  const from = linkedBy.map((app) => ({ podSelector: { matchLabels: { app } } }));
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name },
    spec: {
      podSelector: { matchLabels: { app: name } },
      policyTypes: ['Ingress'],
      // Omit a rule whose list is empty, because it would allow everything.
      ingress: [
        ...(open.length > 0 ? [{ ports: open }] : []),
        ...(from.length > 0 ? [{ from }] : []),
      ],
    },
  };
}

function ingressOf(name: string, domain: string, port: number): Ingress {
  const backend = { service: { name, port: { number: port } } };
  const host = `${name}.${domain}`;
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name },
    spec: {
      tls: [{ hosts: [host], secretName: `${name}-tls` }],
      rules: [{ host, http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
    },
  };
}

/** Converts text to a Kubernetes name: lowercase letters, digits and dashes. */
function nameOf(text: string): string {
  return text.toLowerCase().replace(/[^a-z0-9-]/g, '-');
}

/** Kubernetes limits port names to 15 characters. */
function portName({ name }: NamedPort): string {
  return nameOf(name).slice(0, 15).replace(/-$/, '');
}

function architectureOf(name: string): string {
  return name === 'x64' ? 'amd64' : name;
}

function ifNotEmpty<Name extends string, Item>(name: Name, items: readonly Item[]) {
  // TypeScript widens the computed key to `string`.
  return (items.length === 0 ? {} : { [name]: [...items] }) as { [Key in Name]?: Item[] };
}
