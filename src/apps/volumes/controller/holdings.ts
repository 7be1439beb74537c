/** Lists what the cluster would lose with a node. */

import { type Dependant, dependantsOf } from '../../../platform/removals/controller.ts';
import { locatedSpec } from '../../services/model/data-location.ts';
import { type ApplicationRef, hasLocalData, ownDataOf } from '../model/application.ts';
import { type BackupHooks } from './backup-hooks.ts';
import type { MoveDeps } from './moves.ts';

interface Deps extends MoveDeps {
  backups(this: void): BackupHooks;
}

/** Describes the data that exists only on the node, each with the command that would preserve it. */
export function holdingsOf(deps: Deps, nodeId: string): readonly Dependant[] {
  const { volumes, services, applications, backups, nodeDirectory } = deps;
  const [other = 'NODE'] = nodeDirectory
    .list()
    .flatMap((it) =>
      it.id !== nodeId && it.state === 'online' && !it.isUntrusted && it.roles.includes('worker')
        ? it.name
        : [],
    );
  const refs = [
    ...services.all
      .filter((service) => hasLocalData(locatedSpec(service)))
      .map(
        ({ name, project }): ApplicationRef =>
          project ? { kind: 'project', name: project.name } : { kind: 'service', name },
      ),
    ...volumes.all
      // The caches and logs of stateless replicas are no reason to keep a node.
      .filter((it) => it.nodeId === nodeId && it.writtenBy?.hasData !== false)
      .map(({ name }): ApplicationRef => ({ kind: 'volume', name })),
  ];
  // Each deployment uploads these again.
  const listed = new Set(services.projects.flatMap(({ copies }) => copies));
  const data = refs.flatMap((ref) => {
    const application = ownDataOf(ref, services.all);
    const hasPaths = applications.nodesOf({ ...application, volumes: [] }).includes(nodeId);
    const here = [
      ...application.volumes.filter((name) => volumes.findUsed(name)?.nodeId === nodeId),
      ...(hasPaths ? application.paths.map(({ source }) => source) : []),
    ].filter((it) => !listed.has(it));
    if (here.length === 0) return [];
    for (const source of here) listed.add(source);
    const { name, kind } = ref;
    const [replication] = applications.replicationsOf(application);
    if (replication)
      return `${replication.copy ? `the writes to ${name} since its last copy` : `all files of ${name}, which has no copy yet`}; a drain moves them, as does \`muster volumes promote ${name}\``;
    const what =
      kind === 'volume' ? `the volume ${name}` : `the data of ${name} (${here.join(', ')})`;
    return `${what}; move it with \`muster volumes move ${name} ${other} --stop\``;
  });
  const copies = volumes.replications
    .all()
    .flatMap(([, { ref, fromId, toId, copy, hold }]) =>
      toId === nodeId && (hold || (copy && !nodeDirectory.live(fromId)?.online))
        ? `the copy of ${ref.name}, whose source may be lost`
        : [],
    );
  const repositories = backups()
    .repositories()
    .flatMap((it) => (it.nodeId === nodeId ? `the backups of ${it.name}` : []));
  return [
    ...dependantsOf('loses', 'volume', [...data, ...copies]),
    ...dependantsOf('loses', 'backup', [...new Set(repositories)]),
  ];
}
