/**
 * Makes a translated service the version that ran when a backup was taken. After a rollback, an update or a
 * partial deployment, the files of its project describe another one.
 *
 * The result is placed, approved and admitted like any draft, because a backup is untrusted input.
 */
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { pick } from '../../../lib/pick.ts';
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

export function asRunning(draft: Draft, running: TaskSpec): Draft {
  const { requirements: { node: _node, ...requirements } = {}, container, ...others } = running;
  const spec: TaskSpec = others;
  for (const field of placedFields) delete spec[field];
  const { host_paths: privileged = [], ...options } = container ?? {};
  const isPrivileged = ({ target }: { readonly target: string }) =>
    privileged.some((it) => it.target === target);
  const hostPaths = draft.spec.container?.host_paths?.filter(isPrivileged) ?? [];
  const containerOptions = { ...options, ...(hostPaths.length > 0 && { host_paths: hostPaths }) };
  const { build, ...rest } = draft;
  const { binds, volumes } = storageOf(draft, running);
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

/** A bind mount of the files is kept where possible, because a restore may give it another directory. */
function storageOf(draft: Draft, running: TaskSpec): Pick<Draft, 'binds' | 'volumes'> {
  const bindAt = (target: string) => draft.binds.find((it) => it.target === target);
  const binds = hostMountsOf(running).map(
    ({ source, target, writable, create = false }): Bind => ({
      ...(bindAt(target) ?? { at: draft.at, source, target, mayCreate: create, access: 'shared' }),
      isReadOnly: !writable,
    }),
  );
  const volumes = volumesOf(running).filter(({ target, no_copy: isCopyOfBind }) => {
    const bind = isCopyOfBind ? bindAt(target) : undefined;
    if (bind) binds.push(bind);
    return bind === undefined;
  });
  // The order is part of the spec, and an unchanged spec keeps its version.
  const order = [...draft.binds, ...binds].map(({ target }) => target);
  const rankOf = ({ target }: Bind) => order.indexOf(target);
  return { binds: binds.toSorted((a, b) => rankOf(a) - rankOf(b)), volumes };
}
