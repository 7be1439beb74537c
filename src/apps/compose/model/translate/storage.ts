/** Translates the keys that mount something: volumes, tmpfs, secrets and configs. */
import { serviceLimits } from '../../../services/limits.ts';
import { anonymousVolumeName, resourceName } from '../../../services/projects/model/names.ts';
import { pathWithin, resolvePath } from '../loader/paths.ts';
import type { Value } from '../loader/value.ts';
import {
  assign,
  type Bind,
  type Draft,
  type KeyReader,
  type Mutable,
  type Scope,
  textEntries,
} from './draft.ts';

/** Host paths that a node does not share as directories, because they give power over the host. */
export const systemPath =
  /^\/((proc|sys|dev|run|boot|var\/run|var\/lib\/(docker|containers)|(usr\/)?lib\/modules)(\/|$)|etc(\/(passwd|group|shadow|os-release|machine-id))?$|$)|\.sock$/;
const timeZonePath = /^\/etc\/(localtime|timezone)$/;

type Tmpfs = Mutable<NonNullable<Draft['container']['tmpfs']>[string]>;

function addTmpfs({ container }: Draft, target: string, options: Tmpfs): void {
  container.tmpfs = Object.assign(container.tmpfs ?? {}, { [resolvePath('/', target)]: options });
}

function tmpfsOptions(at: Value, options: readonly string[]): Tmpfs {
  const result: Tmpfs = {};
  for (const option of options.filter(Boolean)) {
    const [name = '', text = ''] = option.split('=');
    if (name === 'size') assign(result, 'size_bytes', at.part(text).bytes());
    else if (name === 'mode') assign(result, 'mode', at.part(`0${text.replace(/^0/, '')}`).mode());
    else if (name === 'exec' || name === 'noexec') result.exec = name === 'exec';
    else if (name === 'uid' || name === 'gid') {
      at.note(`${name} is not applied: the directory is writable by every user of the container`);
    } else if (!/^(rw|nosuid|nodev|noatime|relatime)$/.test(name)) {
      at.problem(`the tmpfs option "${name}" is not supported`);
    }
  }
  if (options.some((option) => /^[ug]id=/.test(option))) delete result.mode;
  return result;
}

export const readTmpfs: KeyReader = (value, draft) => {
  for (const item of value.items()) {
    const [target = '', options = ''] = (item.text() ?? '').split(':');
    addTmpfs(draft, target, tmpfsOptions(item, options.split(',')));
  }
};

/** Returns the top-level definition that a service refers to, and its name in the cluster. */
function definitionOf(kind: string, at: Value, { project }: Scope) {
  const key = at.text() ?? '';
  const definition = project.root.get(kind)?.entries().get(key);
  if (definition === undefined)
    return at.problem(`"${key}" is not defined in the top-level ${kind}`);
  const external = definition.get('external');
  const isExternal = external !== undefined && (external.isMapping || external.boolean() === true);
  const named = definition.get('name') ?? (external?.isMapping ? external.get('name') : undefined);
  const name = named?.text() || (isExternal ? key : resourceName(project.name, key));
  return { key, definition, name, isExternal };
}

function addBind(draft: Draft, scope: Scope, bind: Omit<Bind, 'access'>): void {
  const { at, source, target, isReadOnly } = bind;
  const { directory } = scope.source;
  const isLocal =
    scope.project.relativeBinds.has(source) ||
    (directory !== '/' && pathWithin(directory, source) !== undefined && !systemPath.test(source));
  if (isLocal) draft.binds.push({ ...bind, access: 'either' });
  else if (timeZonePath.test(source)) {
    if (!hasImage(draft)) at.note(`${source} is not mounted: the service sees the node’s own file`);
    else if (scope.source.describe(source)?.type !== 'file') {
      at.note(`${source} is not mounted, because the deployment has no such file; set TZ instead`);
    } else draft.binds.push({ ...bind, isReadOnly: true, access: 'copied' });
  } else if (systemPath.test(source)) {
    const path = { source, target, ...(isReadOnly && { read_only: true }) };
    draft.container.host_paths = [...(draft.container.host_paths ?? []), path];
  } else draft.binds.push({ ...bind, access: 'shared' });
}

export const hasImage = ({ at }: Draft): boolean =>
  (at.get('image') ?? at.get('build')) !== undefined;

export const readVolumes: KeyReader = (value, draft, scope) => {
  for (const item of value.items()) {
    const fields = item.fields(
      ...([
        'type',
        'source',
        'target',
        'read_only',
        'bind',
        'volume',
        'tmpfs',
        'consistency',
        'image',
      ] as const),
    );
    const type = (fields.type ?? item.part(null)).choice('volume', 'bind', 'tmpfs');
    const written = fields.target?.text() ?? item.problem('target is required');
    if (type === undefined || written === undefined) continue;
    const target = resolvePath('/', written);
    const isReadOnly = fields.read_only?.boolean() ?? false;
    if (type === 'tmpfs') {
      const { size, mode } = fields.tmpfs?.fields('size', 'mode') ?? {};
      const options: Tmpfs = {};
      assign(options, 'size_bytes', size?.bytes());
      assign(options, 'mode', mode?.mode());
      addTmpfs(draft, target, options);
    } else if (type === 'bind') {
      const bind = fields.bind?.fields('create_host_path', 'propagation', 'selinux', 'recursive');
      if (bind?.selinux) item.note('the SELinux option is not applied: files keep their labels');
      if (bind?.recursive) bind.recursive.choice('enabled');
      if (/shared|slave/.test(bind?.propagation?.text() ?? '')) {
        item.note(
          'mount propagation is private: restart the service to see later mounts of the host',
        );
      }
      const source = fields.source?.text() ?? item.problem('source is required');
      const mayCreate = bind?.create_host_path?.boolean() ?? bind !== undefined;
      if (source) addBind(draft, scope, { at: item, source, target, isReadOnly, mayCreate });
    } else {
      const { nocopy, subpath } = fields.volume?.fields('nocopy', 'subpath', 'labels') ?? {};
      const mount = {
        target,
        ...(isReadOnly && { read_only: true }),
        ...(nocopy?.boolean() && { no_copy: true }),
        ...(subpath && { subpath: subpath.text() ?? '' }),
      };
      if (fields.source) addNamedVolume(draft, scope, fields.source, mount);
      else
        draft.volumes.push({
          name: anonymousVolumeName(scope.project.name, draft.key, target),
          ...mount,
        });
    }
  }
};

function addNamedVolume(
  draft: Draft,
  scope: Scope,
  at: Value,
  mount: Omit<Draft['volumes'][number], 'name'>,
): void {
  const found = definitionOf('volumes', at, scope);
  if (found === undefined) return;
  const { key, definition, name, isExternal } = found;
  const fields = definition.fields('name', 'external', 'driver', 'driver_opts', 'labels');
  fields.labels?.note('labels of volumes are not stored');
  if (fields.driver && (fields.driver.text() || 'local') !== 'local') {
    fields.driver.problem(`volume drivers are not supported. ${networkStorageAdvice}`);
  }
  const driverOptions = fields.driver_opts ? textEntries(fields.driver_opts) : {};
  const { type, device, o = '' } = driverOptions;
  const options = o.split(',');
  if (type === 'tmpfs') {
    definition.note('each service that mounts this volume gets a tmpfs of its own');
    addTmpfs(draft, mount.target, tmpfsOptions(definition, options));
  } else if (device && options.some((one) => /^r?bind$/.test(one))) {
    definition.note(`this volume is treated as a bind mount of ${device}`);
    const source = resolvePath(resolvePath(scope.source.directory, device), mount.subpath ?? '');
    const isReadOnly = mount.read_only ?? false;
    addBind(draft, scope, { at, source, target: mount.target, isReadOnly, mayCreate: false });
  } else if (fields.driver_opts && Object.values(driverOptions).some(Boolean)) {
    fields.driver_opts.problem(`only bind and tmpfs are supported. ${networkStorageAdvice}`);
  } else {
    if (isExternal) scope.externalVolumes.set(name, definition);
    else scope.volumeKeys.set(name, key);
    draft.volumes.push({ name, ...mount });
  }
}

const networkStorageAdvice = 'Mount the file system on the node, and use a bind mount';

export const readVolumesFrom: KeyReader = (value, draft, { drafts }) => {
  const own = new Set(
    draft.at
      .get('volumes')
      ?.items()
      .map((item) => item.get('target')?.data),
  );
  // As in Docker, the last service that has a mount point provides it.
  for (const item of value.items().toReversed()) {
    const [key = '', mode] = (item.text() ?? '').split(':');
    if (key === 'container') item.problem('only services of the project can be named here');
    const other = drafts.get(key);
    const isFree = ({ target }: { readonly target: string }) => !own.has(target);
    for (const mount of other?.volumes.filter(isFree) ?? []) {
      draft.volumes.push({ ...mount, ...(mode === 'ro' && { read_only: true }) });
    }
    for (const bind of other?.binds.filter(isFree) ?? []) {
      draft.binds.push({ ...bind, isReadOnly: bind.isReadOnly || mode === 'ro' });
    }
    for (const path of other?.container.host_paths?.filter(isFree) ?? []) {
      const inherited = { ...path, ...(mode === 'ro' && { read_only: true }) };
      draft.container.host_paths = [...(draft.container.host_paths ?? []), inherited];
    }
    for (const mounts of [other?.volumes, other?.binds, other?.container.host_paths])
      for (const { target } of mounts ?? []) own.add(target);
  }
};

/** Reads an item of a service's `secrets` or `configs`. */
function grantOf(kind: 'secrets' | 'configs', item: Value, scope: Scope) {
  const { source, target, uid, gid, mode } = item.fields('source', 'target', 'uid', 'gid', 'mode');
  (uid ?? gid)?.note('uid and gid are not applied: every user of the container can read the file');
  const found = definitionOf(kind, source ?? item.part(null), scope);
  if (found === undefined) return undefined;
  const fields = found.definition.fields(
    ...(['name', 'external', 'file', 'environment', 'labels'] as const),
    ...(kind === 'configs' ? (['content'] as const) : []),
  );
  const variable = fields.environment?.text();
  const text = variable === undefined ? fields.content?.text() : scope.project.variable(variable);
  const isWithheld = kind === 'secrets' && scope.source.withheldSecrets?.includes(found.name);
  if (variable !== undefined && text === undefined && !isWithheld) {
    return fields.environment?.problem(`the variable ${variable} is not set`);
  }
  if (text === undefined && fields.file === undefined && !found.isExternal && !isWithheld) {
    return found.definition.problem('a source is required, such as file or environment');
  }
  const path = resolvePath(kind === 'secrets' ? '/run/secrets' : '/', target?.text() ?? found.key);
  return { ...found, file: fields.file, text, target: path, mode, variable, isWithheld };
}

export const readSecrets: KeyReader = (value, { spec }, scope) => {
  for (const item of value.items()) {
    const grant = grantOf('secrets', item, scope);
    if (grant === undefined) continue;
    const { name, target, file, definition, isExternal } = grant;
    grant.mode?.note('mode is not applied: every user of the container can read the file');
    if (!/^\/run\/secrets\/[^/]+$/.test(target)) {
      item.problem(
        'a secret must be mounted directly in /run/secrets; use a config for another path',
      );
      continue;
    }
    if (spec.secrets?.[name] !== undefined) item.problem('a service can mount a secret only once');
    spec.secrets = { ...spec.secrets, [name]: target };
    if (isExternal) continue;
    const text = grant.text ?? scope.source.read(file?.text() ?? '', true);
    scope.secretOrigins.set(name, { file: file?.text(), variable: grant.variable });
    if (text === undefined && grant.isWithheld) continue;
    const bytesMax = serviceLimits.secretBytesMax;
    if (text === undefined) file?.problem(`the file ${file.text()} does not exist`);
    else if (
      text.includes('\0') ||
      text.includes('\uFFFD') ||
      new TextEncoder().encode(text).length > bytesMax
    ) {
      definition.problem(`a secret must be UTF-8 text of at most ${bytesMax} bytes`);
    } else scope.secrets.set(name, text);
  }
};

export const readConfigs: KeyReader = (value, draft, scope) => {
  for (const item of value.items()) {
    const grant = grantOf('configs', item, scope);
    if (grant === undefined) continue;
    const { target, file, text } = grant;
    // The file belongs to root, so it must stay readable by the user of the container.
    const mode = ((grant.mode?.mode() ?? 0) & 0o555) | 0o444;
    const source = file?.text();
    if (text !== undefined) draft.inlineFiles.push({ target, text, mode });
    else if (source === undefined) {
      grant.definition.problem('external configs are not supported: use file or content');
    } else if (scope.source.describe(source) === undefined)
      file?.problem(`${source} does not exist`);
    else {
      const bind = { at: item, source, target, isReadOnly: true, mayCreate: false };
      draft.binds.push({ ...bind, access: 'copied', ...(grant.mode && { mode }) });
    }
  }
};
