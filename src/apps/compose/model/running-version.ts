/**
 * Makes a translated service the version that ran when a backup was taken. After a rollback, an update or a
 * partial deployment, the files of its project describe another one.
 *
 * The result is placed, approved and admitted like any draft, because a backup is untrusted input.
 */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { pick } from '../../../lib/pick.ts';
import { nodePathOf } from './host-paths.ts';
import { pathWithin, resolvePath } from './loader/paths.ts';
import type { Bind, Draft } from './translate/draft.ts';

/** The fields that depend on the node or on the other services, and so still follow from the files. */
const placedFields = [
  'name',
  'lifetime',
  'volumes',
  'mounts',
  'host_access',
  'host_network',
  'project_network',
  'allow_untrusted',
] as const;

/** How the paths in the files were resolved on the node of the backup, and where they are restored. */
export interface SavedLayout {
  /** The directory of the files. */
  readonly directory: string;
  /** The values of `--node-directory` in the last deployment, and in the restore. */
  readonly formerDirectory: string | undefined;
  readonly newDirectory: string | undefined;
  /** See `base` and `links` of `ProjectHost`. */
  readonly bases: readonly string[];
  readonly links: Readonly<Record<string, string>>;
}

export function asRunning(draft: Draft, running: TaskSpec, layout: SavedLayout): Draft {
  const { requirements: { node: _node, ...requirements } = {}, container, ...others } = running;
  const spec: TaskSpec = others;
  for (const field of placedFields) delete spec[field];
  const { host_paths: privileged = [], ...options } = container ?? {};
  const isPrivileged = ({ target }: { readonly target: string }) =>
    privileged.some((it) => it.target === target);
  const hostPaths = draft.spec.container?.host_paths?.filter(isPrivileged) ?? [];
  const containerOptions = { ...options, ...(hostPaths.length > 0 && { host_paths: hostPaths }) };
  const { build, ...rest } = draft;
  const { binds, volumes } = storageOf(draft, running, layout);
  return {
    ...rest,
    ...(build && running.build && { build }),
    spec: {
      ...spec,
      ...pick(draft.spec, placedFields),
      ...(Object.keys(requirements).length > 0 && { requirements }),
      ...(Object.keys(containerOptions).length > 0 && { container: containerOptions }),
    },
    inlineFiles: [],
    binds: [...binds, ...draft.binds.filter(isPrivileged)],
    volumes,
  };
}

/** Whether a bind mount of the files has led to the source. That of a named share is no path. */
function leadsTo(bind: Bind, source: string, { directory, formerDirectory, links }: SavedLayout) {
  const path = nodePathOf(bind, directory, formerDirectory);
  return !source.startsWith('/') || source === path || source === links[path];
}

function relocated(source: string, { bases, newDirectory }: SavedLayout): string {
  const [inside] = bases.flatMap((base) => pathWithin(base, source) ?? []);
  return newDirectory && inside !== undefined ? resolvePath(newDirectory, inside) : source;
}

/** A bind mount of the files is kept where possible, because another node may resolve it differently. */
function storageOf(
  draft: Draft,
  running: TaskSpec,
  layout: SavedLayout,
): Pick<Draft, 'binds' | 'volumes'> {
  const bindAt = (target: string) => draft.binds.find((it) => it.target === target);
  const binds = hostMountsOf(running).map(({ source, target, writable, create = false }): Bind => {
    const declared = bindAt(target);
    const isReadOnly = !writable;
    if (declared && leadsTo(declared, source, layout)) return { ...declared, isReadOnly };
    const path = relocated(source, layout);
    return { at: draft.at, source: path, target, isReadOnly, mayCreate: create, access: 'shared' };
  });
  const volumes = volumesOf(running).filter((copy) => {
    const bind = copy.no_copy ? bindAt(copy.target) : undefined;
    if (bind === undefined || bind.access === 'shared') return true;
    binds.push({ ...bind, isReadOnly: copy.read_only === true, copy });
    return false;
  });
  // The order is part of the spec, and an unchanged spec keeps its version.
  const order = [...draft.binds, ...binds].map(({ target }) => target);
  const rankOf = ({ target }: Bind) => order.indexOf(target);
  return { binds: binds.toSorted((a, b) => rankOf(a) - rankOf(b)), volumes };
}
