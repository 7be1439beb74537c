/** Lists what the cluster would lose with a node. */
import { type Anchor, hasLocalData, ownDataOf } from '../model/application.ts';
import type { VolumeBackups } from './backups.ts';
import type { MoveDeps } from './moves.ts';

interface Deps extends MoveDeps {
  readonly backups: VolumeBackups;
}

/** Describes the data that exists only on the node, each with the command that would preserve it. */
export function holdingsOf(deps: Deps, nodeId: string): readonly string[] {
  const { volumes, services, applications, backups, nodeDirectory } = deps;
  const [other = 'NODE'] = nodeDirectory
    .list()
    .flatMap((it) =>
      it.id !== nodeId && it.state === 'online' && !it.isUntrusted && it.roles.includes('worker')
        ? it.name
        : [],
    );
  const anchors = [
    ...services.all
      .filter(({ spec }) => hasLocalData(spec))
      .map(
        ({ name, project }): Anchor =>
          project ? { kind: 'project', name: project.name } : { kind: 'service', name },
      ),
    ...volumes.all
      .filter((it) => it.nodeId === nodeId)
      .map(({ name }): Anchor => ({ kind: 'volume', name })),
  ];
  // Each deployment uploads these again.
  const listed = new Set(services.projects.flatMap(({ copies }) => copies));
  const data = anchors.flatMap((anchor) => {
    const application = ownDataOf(anchor, services.all);
    const hasPaths = applications.nodesOf({ ...application, volumes: [] }).includes(nodeId);
    const here = [
      ...application.volumes.filter((name) => volumes.findUsed(name)?.nodeId === nodeId),
      ...(hasPaths ? application.paths.map(({ source }) => source) : []),
    ].filter((it) => !listed.has(it));
    if (here.length === 0) return [];
    for (const source of here) listed.add(source);
    const { name, kind } = anchor;
    const [replication] = applications.replicationsOf(application);
    if (replication)
      return `${replication.copy ? `the writes to ${name} since its last copy` : `all files of ${name}, which has no copy yet`}; a drain moves them, as does \`muster volumes promote ${name}\``;
    const what =
      kind === 'volume' ? `the volume ${name}` : `the data of ${name} (${here.join(', ')})`;
    return `${what}; move it with \`muster volumes move ${name} ${other} --stop\``;
  });
  const copies = volumes.replications
    .all()
    .flatMap(([, { anchor, fromId, toId, copy, hold }]) =>
      toId === nodeId && (hold || (copy && !nodeDirectory.live(fromId)?.online))
        ? `the copy of ${anchor.name}, whose source may be lost`
        : [],
    );
  const repositories = backups.all.flatMap(({ name, repository }) =>
    repository.nodeId === nodeId ? `the backups of ${name}` : [],
  );
  const shares = Object.keys(nodeDirectory.live(nodeId)?.shares.served_directories ?? {}).map(
    (path) => `the served share ${path}`,
  );
  return [...data, ...copies, ...new Set(repositories), ...shares];
}
