import { MusterError } from '../../../lib/errors.ts';
import { type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';

/**
 * The documents of a container image, as OCI and Docker write them:
 * https://github.com/opencontainers/image-spec. Only the fields that are read; there may be more.
 */

const Texts = Type.Union([Type.Null(), Type.Array(Type.String())]);
const Digest = Type.String({ pattern: '^sha256:[0-9a-f]{64}$' });
const Descriptor = Type.Object({
  digest: Digest,
  size: Type.Integer({ minimum: 0 }),
  mediaType: Type.Optional(Type.String()),
});
export type Descriptor = Static<typeof Descriptor>;

/** What is to be run, and on what. */
export const ImageConfig = Type.Object({
  architecture: Type.Optional(Type.String()),
  os: Type.Optional(Type.String()),
  config: Type.Optional(
    Type.Union([
      Type.Null(),
      Type.Object({
        Env: Type.Optional(Texts),
        Entrypoint: Type.Optional(Texts),
        Cmd: Type.Optional(Texts),
        WorkingDir: Type.Optional(Type.String()),
        User: Type.Optional(Type.String()),
        StopSignal: Type.Optional(Type.String()),
        Volumes: Type.Optional(
          Type.Union([Type.Null(), Type.Record(Type.String(), Type.Unknown())]),
        ),
      }),
    ]),
  ),
});
export type ImageConfig = Static<typeof ImageConfig>;

/** Names the content of all layers, the lowest first, as it is when it is unpacked. */
export const ImageLayers = Type.Object({
  rootfs: Type.Object({ diff_ids: Type.Array(Digest) }),
});

/** `manifest.json` of an archive that `docker save` or `podman save` made. */
export const ArchiveManifests = Type.Array(
  Type.Object({ Config: Type.String(), Layers: Type.Array(Type.String()) }),
);

export const ImageManifest = Type.Object({
  config: Descriptor,
  layers: Type.Array(Descriptor),
});
export type ImageManifest = Static<typeof ImageManifest>;

/** Leads to manifests, one for each kind of machine, or to other indexes. */
export const ImageIndex = Type.Object({
  manifests: Type.Array(
    Type.Object({
      ...Descriptor.properties,
      platform: Type.Optional(
        Type.Object({
          architecture: Type.Optional(Type.String()),
          os: Type.Optional(Type.String()),
        }),
      ),
    }),
  ),
});

/** Throws when the text is no such document. */
export function parseDocument<Schema extends TSchema>(
  schema: Schema,
  text: string,
): Static<Schema> {
  const value: unknown = JSON.parse(text);
  if (matches(schema, value)) return value;
  throw new Error('a document of the image is not what it should be');
}

const architectures: Readonly<Record<string, string>> = { amd64: 'x64', '386': 'ia32' };

/** Can a machine of this architecture (as Node names it) run what was made for that one? */
export function isForMachine(
  {
    architecture,
    os,
  }: { readonly architecture?: string | undefined; readonly os?: string | undefined },
  machine: string,
): boolean {
  if (os !== undefined && os !== '' && os !== 'linux') return false;
  if (architecture === undefined || architecture === '') return true;
  return (architectures[architecture] ?? architecture) === machine;
}

/** The image's own entry point, and behind it what was asked for, or what the image says. */
export function commandOf(
  { config }: ImageConfig,
  asked: readonly string[],
  entrypoint?: readonly string[],
): readonly string[] {
  // As by Docker, the arguments that an image has are for its own.
  if (entrypoint !== undefined) return [...entrypoint, ...asked];
  return [...(config?.Entrypoint ?? []), ...(asked.length > 0 ? asked : (config?.Cmd ?? []))];
}

const stopSignals = [
  ...(['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'] as const),
];
export type StopSignal = (typeof stopSignals)[number];

/** What its command is asked to end with: `SIGQUIT`, or `QUIT`. */
export function stopSignalOf(said: string | undefined): StopSignal {
  return stopSignals.find((name) => name === said || name === `SIG${said}`) ?? 'SIGTERM';
}

export function environmentOf({ config }: ImageConfig): Readonly<Record<string, string>> {
  const entries = (config?.Env ?? []).map((line) => {
    const equals = line.indexOf('=');
    return [line.slice(0, Math.max(0, equals)), line.slice(equals + 1)] as const;
  });
  return Object.fromEntries(entries.filter(([name]) => /^[A-Za-z_][A-Za-z0-9_]*$/.test(name)));
}

export interface ImageUser {
  readonly uid: number;
  readonly gid: number;
  readonly name: string;
  /** Where its image has a home for it; '': nowhere. */
  readonly home: string;
}

/** uid_t has 32 bits, and the kernel reserves the highest value. */
const uidMax = 2 ** 32 - 2;

/** Who somebody is in an image that has nobody else for it. */
export const plainUser = { uid: 1000, name: 'muster' } as const;

/**
 * Who runs its command in a sandbox: `1000`, `1000:50`, `nginx` or nothing, by the image's own accounts.
 * Nobody is root there. Programs that would give up the rights of root fail at that, as they never had them;
 * who finds itself somebody else from the start goes on without. The home stays that of root, where images
 * look for their files.
 */
export function userOf({ config }: ImageConfig, passwd: string): ImageUser {
  const [user = '', group = ''] = (config?.User ?? '').split(':');
  const accounts = passwd.split('\n').map((line) => line.split(':'));
  const wanted = user === '' ? '0' : user;
  const found = accounts.find(([name, , uid]) => name === wanted || uid === wanted);
  const uid = /^\d{1,9}$/.test(wanted) ? Number(wanted) : Number(found?.[2] ?? Number.NaN);
  if (!Number.isSafeInteger(uid)) throw new Error(`the image has no user ${wanted}`);
  // bwrap truncates the number to 32 bits, which would turn 2^32 into root.
  if (uid < 0 || uid > uidMax) {
    throw new MusterError('INVALID_ARGUMENT', `the image's user has an invalid UID: ${uid}`, {
      suggestion: `use a UID from 0 to ${uidMax} in the image's /etc/passwd`,
    });
  }
  const gid = /^\d{1,9}$/.test(group) ? Number(group) : Number(found?.[3] ?? 0);
  const home = found?.[5] ?? '';
  if (uid === 0) {
    const [name] = accounts.find(([, , other]) => other === String(plainUser.uid)) ?? [];
    return { uid: plainUser.uid, gid: plainUser.uid, name: name ?? plainUser.name, home };
  }
  return { uid, gid: Number.isSafeInteger(gid) ? gid : 0, name: found?.[0] ?? String(uid), home };
}
