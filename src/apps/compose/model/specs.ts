/** Completes the specs of a translated project for one node, whose shares decide how binds are mounted. */

import { checkSpec } from '../../../core/tasks/model/check-spec.ts';
import { isSystemPath } from '../../../domain/nodes/shares.ts';
import { withoutTime } from '../../../domain/tasks/file-tree.ts';
import { publicPortNames } from '../../../domain/tasks/port-spec.ts';
import {
  type FileMount,
  type FileRef,
  type HostMount,
  TaskSpec,
  type TreeEntry,
  type VolumeMount,
} from '../../../domain/tasks/spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { findViolation } from '../../../lib/validate.ts';
import { pathVolumeName } from '../../services/projects/model/names.ts';
import type { HostPath } from './host-paths.ts';
import { pathWithin, resolvePath, shownPath } from './loader/paths.ts';
import { contextInput } from './translate/deploy.ts';
import type { Bind, Draft, Scope, ServiceOptions } from './translate/draft.ts';
import { routedPortOf } from './translate/gateway.ts';
import { hasImage } from './translate/storage.ts';

export interface Surroundings {
  /** See `hostPathFor`. */
  hostPath(bind: Bind): HostPath | undefined;
  /** Resolves symbolic links on the node. */
  realPathOf?(path: string): string;
  /** The seed with which the project's services mount a volume that already exists, or else undefined. */
  existingSeed(volume: string): readonly TreeEntry[] | undefined;
  /** Accept that a directory differs from the seed of its volume. */
  readonly ignoresEdits?: boolean | undefined;
  /** The volume that a stored service mounts at a path. */
  mountedVolume?(service: string, target: string): string | undefined;
  /** The uploaded build context of a service. */
  buildContext(key: string): Pick<FileRef, 'sha256' | 'size_bytes'> | undefined;
  /** The gateway settings that a service has from an earlier deployment. */
  storedOptions(name: string): ServiceOptions | undefined;
  hash(text: string): string;
  /** The gateways listen on these TCP ports themselves, and cannot share them. */
  readonly gatewayPorts: ReadonlySet<number>;
}

export interface Completed {
  readonly draft: Draft;
  readonly spec: TaskSpec;
  /** The local paths whose content the spec needs. */
  readonly uploads: readonly string[];
  /** The volumes that are read-only copies of directories. */
  readonly copies: readonly string[];
  /** The bind mounts that use a path of the node instead of a copy. */
  readonly direct: readonly Bind[];
  /** Reports the notes and problems that apply if this spec is chosen. */
  report(): void;
}

/** Stands for content that has not been uploaded yet. */
const pendingHash = '0'.repeat(64);
const pendingBlob = { sha256: pendingHash, size_bytes: 0 };

/** For checking a project without a cluster. */
export const noSurroundings: Surroundings = {
  hostPath: () => undefined,
  existingSeed: () => undefined,
  buildContext: () => undefined,
  storedOptions: () => undefined,
  hash: () => pendingHash,
  gatewayPorts: new Set(),
};

export function completeSpec(draft: Draft, scope: Scope, around: Surroundings): Completed {
  const { source, project } = scope;
  const reports: (() => void)[] = [];
  const uploads: string[] = [];
  const copies: string[] = [];
  const direct: Bind[] = [];
  const mounts: HostMount[] = [];
  const hostPaths = (draft.spec.container?.host_paths ?? []).map((it) =>
    isSystemPath(it.source, true)
      ? it
      : { ...it, source: around.realPathOf?.(it.source) ?? it.source },
  );
  const volumes: VolumeMount[] = [...draft.volumes];
  const files: FileMount[] = draft.inlineFiles.map(({ target, text, mode }) => {
    return {
      target,
      sha256: around.hash(text),
      size_bytes: new TextEncoder().encode(text).length,
      mode,
    };
  });
  files.push(...(draft.spec.files ?? []));
  const shown = (path: string) => shownPath(source.directory, path);
  const isCopiedDirectory = (bind: Bind) => {
    const local = source.describe(bind.source);
    const isCopied = bind.access !== 'shared' && around.hostPath(bind) === undefined;
    return isCopied && local?.type !== 'file' && !local?.is_too_large;
  };
  const allBinds = () =>
    [...scope.skipped.values(), ...scope.drafts.values()].flatMap(({ binds }) => binds);
  const versionOf = (entries: readonly TreeEntry[] = [], more: readonly unknown[] = []) =>
    `@${around.hash(JSON.stringify([...entries.map(withoutTime), ...more])).slice(0, 8)}`;

  const attributesOf = (path: string) => {
    const { attributes } = source.describe(path) ?? {};
    return attributes && { seed_attributes: [...attributes] };
  };

  function mountFromNode(bind: Bind, host?: HostPath): void {
    const { at, target, isReadOnly, mayCreate, access } = bind;
    const { source: path = bind.source, permission, share } = host ?? {};
    direct.push(bind);
    if (permission === 'privileged') {
      if (hasImage(draft))
        hostPaths.push({ source: path, target, ...(isReadOnly && { read_only: true }) });
      else reports.push(() => at.problem(`only a privileged container can mount ${path}`));
      return;
    }
    mounts.push({
      source: path,
      target,
      ...(!isReadOnly && { writable: true }),
      ...(mayCreate && (!isReadOnly || permission === 'project') && { create: true }),
      ...(permission === 'project' && { project: project.name }),
      ...(share && { share }),
    });
    if (permission === 'share' && !isReadOnly && hasImage(draft))
      reports.push(() =>
        at.note(
          'a container that writes to a share cannot set setuid or setgid bits, which s6 needs; a local path that an admin deploys has no such limit',
        ),
      );
    if (host === undefined && access !== 'shared')
      reports.push(() => at.note(`${shown(path)} is too large to copy, so the node must share it`));
  }

  function mountFile({ at, source: path, target, isReadOnly, access, mode }: Bind): void {
    const [file] = source.describe(path)?.files ?? [];
    const { sha256, size_bytes } = file ?? pendingBlob;
    uploads.push(path);
    if (access === 'either' && allBinds().some((it) => it.source === path && !it.isReadOnly)) {
      // An edit gives the volume another name, so it cannot replace written data without consent.
      const seed = [{ ...(file ?? pendingBlob), path: 'file' }];
      const name =
        (file ? undefined : around.mountedVolume?.(draft.name, target)) ??
        pathVolumeName(project.name, `${shown(path)}${versionOf(seed)}`);
      const mount = { name, target, no_copy: true, subpath: 'file', seed, ...attributesOf(path) };
      volumes.push({ ...mount, ...(isReadOnly && { read_only: true }) });
      const advice =
        'A later edit needs --allow storage-change; add :ro if the service only reads the file';
      reports.push(() =>
        at.note(`a writable copy of ${shown(path)} is kept in a volume. ${advice}`),
      );
      return;
    }
    // Make the copy world-readable, because its owner differs from that of the original.
    const readable = (file?.mode ?? 0) & 0o100 ? 0o555 : 0o444;
    files.push({ target, sha256, size_bytes, mode: mode ?? readable });
    if (access === 'either') reports.push(() => at.note(`a copy of ${shown(path)} is mounted`));
  }

  /** Binds of the same directory, or of directories inside it, share one volume. */
  function mountCopy({ at, source: path, target, isReadOnly }: Bind): void {
    const all = allBinds().filter(isCopiedDirectory);
    const [root = path] = all
      .flatMap((other) => (pathWithin(other.source, path) === undefined ? [] : other.source))
      .toSorted((a, b) => a.length - b.length);
    const users = all.filter((other) => pathWithin(root, other.source) !== undefined);
    const local = source.describe(root);
    // A directory that no service writes to is configuration or content, so each deployment copies it again.
    const isSnapshot = local !== undefined && users.every((other) => other.isReadOnly);
    const version = isSnapshot ? versionOf(local.files, local.attributes) : '';
    const name = pathVolumeName(project.name, `${shown(root)}${version}`);
    const existing = isSnapshot ? undefined : around.existingSeed(name);
    const edited = existing && local?.files && firstDifference(existing, local.files);
    const seed = (edited ? undefined : existing) ?? local?.files ?? [];
    if (edited && !around.ignoresEdits) {
      reports.push(() =>
        at.problem(
          `${shown(resolvePath(root, edited))} may differ from its copy in the volume ${name}, which is not overwritten because the service can write to it. Change the copy with muster exec or muster volumes import, or leave it as it is; then deploy once with --allow ignore-edits`,
        ),
      );
    }
    if (local !== undefined) uploads.push(root);
    if (isSnapshot) copies.push(name);
    const subpath = pathWithin(root, path);
    volumes.push({
      name,
      target,
      no_copy: true,
      ...(isReadOnly && { read_only: true }),
      ...(subpath && { subpath }),
      ...(seed.length > 0 && { seed: [...seed] }),
      ...attributesOf(root),
    });
    const content =
      existing !== undefined
        ? 'which keeps its data'
        : local
          ? 'filled from that directory'
          : 'which starts empty';
    const text = isSnapshot
      ? 'so a copy is mounted, which each deployment renews'
      : `so it becomes the volume ${name}, ${content}. To use a directory of the node instead, an admin can mount its absolute path, or pass --node-directory to muster deploy`;
    reports.push(() => at.note(`${shown(path)} is not shared on the node, ${text}`));
  }

  function mountSavedCopy(copy: VolumeMount): void {
    const version = versionOf(copy.seed, copy.seed_attributes);
    const isSnapshot = allBinds().some(
      (it) => copy.name === pathVolumeName(project.name, `${shown(it.source)}${version}`),
    );
    // The writable copy of a file has a version in its name too.
    if (isSnapshot && copy.subpath !== 'file') copies.push(copy.name);
    volumes.push(copy);
  }

  for (const bind of draft.binds) {
    const { access, source: path, mayCreate, at } = bind;
    const host = around.hostPath(bind);
    if (host?.movedPath) {
      const { name, isWritten } = host.movedPath;
      reports.push(() =>
        at.note(
          `the volume ${name} stands in for ${shown(path)} until the project returns to the node of that path${isWritten ? '' : '; --copy applies edits now'}`,
        ),
      );
    }
    if (access === 'shared' || host !== undefined) mountFromNode(bind, host);
    else if (bind.copy) mountSavedCopy(bind.copy);
    else if (source.describe(path)?.type === 'file' && !source.describe(path)?.is_too_large)
      mountFile(bind);
    else if (isCopiedDirectory(bind)) {
      if (!mayCreate && !source.describe(path))
        reports.push(() => at.note(`${shown(path)} does not exist`));
      mountCopy(bind);
    } else mountFromNode(bind);
  }

  const { auth = around.storedOptions(draft.name)?.auth } = draft.options;
  const ports = Object.entries(draft.spec.ports ?? {}).map(([name, port]) => {
    const { publish, publish_address: address, ...rest } = port;
    if (port.protocol === 'udp' || publish === undefined) return [name, port] as const;
    const bypassesSignIn = Boolean(auth) && port.number === routedPortOf(draft);
    if (!bypassesSignIn && !around.gatewayPorts.has(publish)) return [name, port] as const;
    const advice =
      address === undefined
        ? 'use the HTTPS URL of the service, or another host port'
        : 'use another host port';
    const why = bypassesSignIn
      ? 'it would bypass the sign-in: use the HTTPS URL of the service'
      : `the gateway listens on it: ${advice}`;
    reports.push(() =>
      draft.at.get('ports')?.note(`host port ${publish} is not published, because ${why}`),
    );
    const isAlsoPublic = publicPortNames(draft.spec).some(
      (other) => draft.spec.ports?.[other]?.number === port.number,
    );
    return [
      name,
      { ...rest, ...(address !== undefined && !isAlsoPublic && { private: true }) },
    ] as const;
  });
  const selector = draft.constraints
    .concat(draft.gpuVendor ? `vendor:${draft.gpuVendor}` : [])
    .join(' ');
  const container = hostPaths.length > 0 && {
    container: { ...draft.spec.container, host_paths: hostPaths },
  };
  const access = { host_access: { project: project.name } };
  const spec: TaskSpec = {
    ...draft.spec,
    ...container,
    name: draft.name,
    lifetime: 'service',
    ...(ports.length > 0 && { ports: Object.fromEntries(ports) }),
    ...(volumes.length > 0 && { volumes }),
    ...(mounts.length > 0 && { mounts }),
    ...(files.length > 0 && { files }),
    ...(draft.build && {
      inputs: draft.spec.inputs ?? [
        { path: contextInput, ...(around.buildContext(draft.key) ?? pendingBlob) },
      ],
    }),
    ...(selector !== '' && { requirements: { ...draft.spec.requirements, node: selector } }),
    ...((privilegedReasons({ ...draft.spec, ...container, ...access }).length > 0 ||
      mounts.some((it) => it.project)) &&
      access),
  };
  const report = () => {
    for (const one of reports) one();
    if (spec.command.length > 0 || spec.image !== undefined) reportInvalidSpec(draft, spec);
  };
  return { draft, spec, uploads, copies, direct, report };
}

/** Returns the path of a file or link that was added, changed or removed. */
function firstDifference(before: readonly TreeEntry[], after: readonly TreeEntry[]) {
  const entries = [...before, ...after].filter(({ directory }) => !directory);
  const groups = Map.groupBy(entries, ({ path, sha256, link }) => `${path}\0${link ?? sha256}`);
  return groups.values().find(({ length }) => length === 1)?.[0]?.path;
}

/** The Compose keys of the spec fields that have another name. */
const keysByField = new Map([
  ['env', 'environment'],
  ['mounts', 'volumes'],
  ['files', 'volumes'],
  ['host_paths', 'volumes'],
  ['health', 'healthcheck'],
  ['workdir', 'working_dir'],
  ['project_network', 'networks'],
  ['shm_bytes', 'shm_size'],
]);

/** Reports a violation of the rules for all specs at the key that caused it. */
function reportInvalidSpec({ at }: Draft, spec: TaskSpec): void {
  const violation = findViolation(TaskSpec, spec);
  const error = violation ? undefined : checkSpec(spec);
  if (!violation && !error) return;
  const path = violation?.path.slice(1) ?? error?.reason?.field ?? '';
  const [field = ''] = path.replace(/^container\//, '').split('/');
  const rule =
    violation && `${violation.keyword} ${JSON.stringify(violation.schema[violation.keyword])}`;
  (at.get(keysByField.get(field) ?? field) ?? at).problem(
    error?.details ?? `the resulting spec field ${path} violates the rule ${rule}`,
  );
}
