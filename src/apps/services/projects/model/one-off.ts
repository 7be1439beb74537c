/** Derives the tasks of `muster projects run` and `muster exec --debug` from a service. */

import { pinned } from '../../../../core/scheduler/placement/selector.ts';
import { inputOfImage, type TaskSpec } from '../../../../domain/tasks/spec.ts';
import { volumesOf } from '../../../../domain/tasks/storage-spec.ts';
import { definedFields, pick } from '../../../../lib/pick.ts';
import { locatedSpec } from '../../model/data-location.ts';
import type { ServiceRecord } from '../../model/service.ts';

/**
 * As in Docker, the task has neither the ports and host names of the service nor the volumes of its image.
 * @param suffix Makes the name unique, because tasks of one name cannot write to a volume together.
 */
export function oneOffSpec(
  service: ServiceRecord,
  nodeId: string | undefined,
  suffix: string,
): TaskSpec {
  const {
    lifetime: _lifetime,
    restart: _restart,
    max_retries: _retries,
    health: _health,
    ports: _ports,
    volumes: _volumes,
    data_volume: _dataVolume,
    project_network: network,
    // The limit on a service's stored log would kill a task, such as one that prints a database dump.
    limits: { output_bytes: _outputBytes, ...limits } = {},
    ...spec
  } = locatedSpec(service);
  const name = `${service.name.slice(0, 48)}-run-${suffix}`;
  const volumes = volumesOf(locatedSpec(service)).filter(
    (it) => !service.imageVolumes?.includes(it.name),
  );
  return {
    ...spec,
    name,
    copy_of: service.name,
    ...(Object.keys(limits).length > 0 && { limits }),
    // A migration must not start again while its first attempt may still be running.
    on_disconnect: 'wait',
    ...(service.image && { image: service.image }),
    ...(volumes.length > 0 && { volumes }),
    ...(network && {
      project_network: {
        project: network.project,
        networks: network.networks,
        names: [name],
        ...(network.engine && { engine: true }),
        ...(network.internal && { internal: true }),
        ...(network.share !== undefined && { share: network.share }),
      },
    }),
    ...(nodeId !== undefined && { requirements: pinned(spec, nodeId) }),
  };
}

/** Like `oneOffSpec`, with all volumes of the service, and a shell in place of its entrypoint. */
export function debugSpec(
  service: ServiceRecord,
  nodeId: string | undefined,
  suffix: string,
): TaskSpec {
  const spec = oneOffSpec({ ...service, imageVolumes: [] }, nodeId, suffix);
  return { ...spec, command: ['sh'], ...(spec.image !== undefined && { entrypoint: [] }) };
}

/** The part of a one-off task that a schedule stores. `scheduledSpec` adds the rest to each run. */
export function specForSchedule(spec: TaskSpec): TaskSpec {
  const archive = spec.inputs?.find(({ path }) => path === inputOfImage(spec.image ?? ''));
  return {
    ...pick(spec, ['copy_of', 'command', 'image', 'isolation']),
    ...(archive && { inputs: [archive] }),
  };
}

/**
 * The task for one run of a schedule with `copy_of`. The schedule supplies only what `projects run` can
 * override, so that its runs follow updates and moves of the service.
 */
export function scheduledSpec(
  service: ServiceRecord,
  nodeId: string | undefined,
  { name, command, entrypoint, workdir, env, container: { user } = {} }: TaskSpec,
  suffix: string,
): TaskSpec {
  const spec = oneOffSpec({ ...service, imageVolumes: [] }, nodeId, suffix);
  return {
    ...spec,
    ...definedFields({ name, command, entrypoint, workdir }),
    env: { ...spec.env, ...env },
    ...(user !== undefined && { container: { ...spec.container, user } }),
  };
}

/** The names of the services that a service depends on, directly or indirectly. */
export function allDependenciesOf(
  service: ServiceRecord,
  members: readonly ServiceRecord[],
): string[] {
  const names = new Set([service.name]);
  for (const name of names) {
    const { dependsOn = [] } = members.find((one) => one.name === name)?.member ?? {};
    for (const dependency of dependsOn) names.add(dependency.name);
  }
  return [...names].slice(1);
}
