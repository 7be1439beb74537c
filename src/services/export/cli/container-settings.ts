/** Converts `spec.container` to the fields of a Kubernetes pod. */
import type {
  Container,
  PodSpec,
  SecurityContext,
  Volume,
  VolumeMount,
} from 'kubernetes-types/core/v1.js';
import { hostGateway } from '../../../drivers/container/model/check-options.ts';
import type { ContainerOptions } from '../../../drivers/container/model/container-options.ts';
import { capabilityName } from '../../../drivers/container/model/privileges.ts';

interface PodSettings {
  readonly pod: Omit<PodSpec, 'containers' | 'volumes'>;
  readonly container: Pick<Container, 'securityContext' | 'tty'>;
  readonly volumes: readonly Volume[];
  readonly mounts: readonly VolumeMount[];
  /** The settings that have no equivalent in Kubernetes. */
  readonly omitted: readonly string[];
}

const isId = (text: string | undefined) => /^\d+$/.test(text ?? '');

export function podSettingsOf(options: ContainerOptions = {}): PodSettings {
  const { cap_add, cap_drop, group_add = [], sysctls, dns, dns_search, dns_options } = options;
  const [user, group] = options.user?.split(':') ?? [];
  const securityContext: SecurityContext = {
    ...(isId(user) && { runAsUser: Number(user) }),
    ...(isId(group) && { runAsGroup: Number(group) }),
    ...(options.read_only && { readOnlyRootFilesystem: true }),
    ...(options.privileged && { privileged: true }),
    ...(options.no_new_privileges && { allowPrivilegeEscalation: false }),
    ...((cap_add ?? cap_drop) && {
      capabilities: {
        add: (cap_add ?? []).map(capabilityName),
        drop: (cap_drop ?? []).map(capabilityName),
      },
    }),
  };
  const hosts = Object.entries(options.extra_hosts ?? {}).flatMap(([name, addresses]) =>
    addresses.map((ip) => ({ ip, hostnames: [name] })),
  );
  const inMemory = (sizeBytes: number | undefined) => ({
    emptyDir: {
      medium: 'Memory',
      ...(sizeBytes !== undefined && { sizeLimit: String(sizeBytes) }),
    },
  });
  const shm =
    options.shm_bytes === undefined ? {} : { '/dev/shm': { size_bytes: options.shm_bytes } };
  const mounted = [
    ...Object.entries<{ readonly size_bytes?: number }>({ ...shm, ...options.tmpfs }).map(
      ([path, it]) => ({
        source: inMemory(it.size_bytes),
        mount: { mountPath: path },
      }),
    ),
    ...(options.host_paths ?? []).map(({ source, target, read_only: readOnly = false }) => ({
      source: { hostPath: { path: source } },
      mount: { mountPath: target, readOnly },
    })),
  ];
  const resolverOptions = (dns_options ?? []).map((text) => {
    const [name = '', value] = text.split(':');
    return { name, ...(value !== undefined && { value }) };
  });
  const unsupported = ['init', 'stop_signal', 'ulimits', 'devices', 'security_opt'] as const;
  const hasNames = [user, group, ...group_add].some((it) => it !== undefined && !isId(it));
  return {
    pod: {
      ...(options.hostname !== undefined && { hostname: options.hostname }),
      ...(options.host_pid && { hostPID: true }),
      ...(options.host_ipc && { hostIPC: true }),
      ...(hosts.length > 0 && { hostAliases: hosts.filter(({ ip }) => ip !== hostGateway) }),
      ...(dns?.length && { dnsPolicy: 'None' }),
      ...((dns ?? dns_search ?? dns_options) && {
        dnsConfig: {
          nameservers: [...(dns ?? [])],
          searches: [...(dns_search ?? [])],
          options: resolverOptions,
        },
      }),
      ...((sysctls !== undefined || group_add.length > 0) && {
        securityContext: {
          supplementalGroups: group_add.filter(isId).map(Number),
          sysctls: Object.entries(sysctls ?? {}).map(([name, value]) => ({ name, value })),
        },
      }),
    },
    container: {
      ...(Object.keys(securityContext).length > 0 && { securityContext }),
      ...(options.tty && { tty: true }),
    },
    volumes: mounted.map(({ source }, index) => ({ name: `container-${index}`, ...source })),
    mounts: mounted.map(({ mount }, index) => ({ name: `container-${index}`, ...mount })),
    omitted: [
      ...unsupported.filter((name) => options[name]),
      ...(hasNames ? ['user and group names'] : []),
      ...(hosts.some(({ ip }) => ip === hostGateway) ? [hostGateway] : []),
    ],
  };
}
