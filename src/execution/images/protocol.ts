/**
 * The operations of the two subprocesses that handle images, and the schemas of their results. The caller
 * validates every result, because a hostile image or registry may have compromised the subprocess.
 */

import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import { operation, type WithBody } from '../../lib/rpc/operations.ts';
import { nullable, type TSchema, Type, type Wire } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { ImageAccounts } from './model/accounts.ts';
import { Descriptor, Digest, ImageConfig, ImageUser } from './model/documents.ts';

/** The downloaded archive. */
export const packedFile = 'packed';
/** The only directory in which the unpacking process can write. */
export const outputDirectory = 'unpacked';
/** The image's file system, in `outputDirectory` and later in the image's directory. */
export const rootDirectory = 'root';
/** The owners and modes of the image's files, in `outputDirectory`. See model/file-attributes.ts. */
export const attributesFile = 'attributes';

/** The runtime for which an image is unpacked. */
export type ImageFormat = 'sandbox' | 'container' | 'microvm';

const Document = Type.String({ maxLength: driverLimits.imageDocumentBytesMax });
/** The indexes and the manifest that link an image's digest to its config. */
const Documents = Type.Array(Document, { maxItems: 8 });
const Bytes = Type.Integer({ minimum: 0, maximum: 2 ** 50 });
const Path = Type.String({ maxLength: 4096 });
const layersMax = 10_000;

/** The local files of an image, in the form in which a registry or another node sent them. */
export const ImageParts = Type.Object(
  {
    /**
     * The indexes and the manifest. Empty if the image is identified by the digest of its config.
     */
    documents: Documents,
    config: Document,
    /** The file and byte range of each layer, lowest layer first. */
    layers: Type.Array(
      Type.Object(
        {
          file: Type.String({
            pattern: `^(${packedFile}|${outputDirectory}/archive)$`,
          }),
          start: Bytes,
          size: Bytes,
        },
        { additionalProperties: false },
      ),
      { maxItems: layersMax },
    ),
  },
  { additionalProperties: false },
);
export type ImageParts = Wire<typeof ImageParts>;

/** An image as a registry describes it. */
export const RegistryImage = Type.Object({
  documents: Documents,
  config: Document,
  layers: Type.Array(Descriptor, { maxItems: layersMax }),
});
export type RegistryImage = Wire<typeof RegistryImage>;

/** The entries and attributes of the layers that were left out. */
const omitted = Type.Optional(Type.String({ maxLength: 2000 }));
export const UnpackResult = Type.Object({ passwd: Document, omitted });

/** What a container needs from an image's config, /etc/passwd and /etc/group. */
export const ContainerDocuments = Type.Object({
  config: ImageConfig,
  accounts: ImageAccounts,
  omitted,
});
export type ContainerDocuments = Wire<typeof ContainerDocuments>;

export const AttemptFiles = Type.Object({
  config: ImageConfig,
  user: ImageUser,
  /** The image directories that were copied. Each copy is named after its index in this array. */
  copied: Type.Array(Path, { maxItems: 1000 }),
  /** Paths within `copied` that were too large to copy. */
  readOnlyPaths: Type.Array(Path, { maxItems: 4000 }),
});
export type AttemptFiles = Wire<typeof AttemptFiles>;

/** Operations of the confined process that unpacks images. Paths are relative to its root directory. */
export const imageOperations = {
  /** Reads the archive in `packedFile`. With a digest, also verifies the archive. */
  readArchive: operation(Type.Object({ digest: Type.Optional(Digest) })).returns<ImageParts>(),
  unpack: operation(ImageParts).returns<Wire<typeof UnpackResult>>(),
  /** Like `unpack`, but also writes `attributesFile` and leaves /etc/passwd unchanged. */
  unpackForContainer: operation(ImageParts).returns<ContainerDocuments>(),
  /** Like `unpackForContainer`, but stores the owners and modes as QEMU expects them. */
  unpackForMicrovm: operation(ImageParts).returns<ContainerDocuments>(),
  /** Copies from `rootDirectory` to the existing subdirectories of `staging`. */
  prepareAttempt: operation(
    Type.Object({
      config: Type.String(),
      passwd: Type.String(),
      staging: Type.String(),
      mountPaths: Type.Array(Type.String()),
      /** Subdirectory of `staging` → the path in the image with which to fill it. */
      volumes: Type.Record(Type.String(), Type.String()),
    }),
  ).returns<AttemptFiles>(),
};

/** The only call that the registry process receives from its parent. It selects the repository. */
export const registrySetup = {
  /** `login` is the Base64 `user:password` for the registry. Resolves when the daemon disconnects. */
  serve: operation(
    Type.Object({
      name: Type.String(),
      login: Type.Optional(Type.String()),
      credentialHelper: Type.Optional(Type.String()),
      isPlainHttp: Type.Boolean(),
    }),
  ).returns<void>(),
};

/** The operations that the registry process offers to the daemon. */
export const registryOperations = {
  resolve: operation(
    Type.Object({ tag: Type.String({ pattern: '^\\w[\\w.-]*$' }), digest: nullable(Digest) }),
  ).returns<string>(),
  /** `checksPlatform` rejects an image that this machine cannot run without emulation. */
  describe: operation(
    Type.Object({ digest: Digest, checksPlatform: Type.Boolean() }),
  ).returns<RegistryImage>(),
  openBlob: operation(Type.Object({ digest: Digest, offsetBytes: Bytes })).returns<WithBody>(),
};

/** Returns the result of an operation, or throws INVALID_ARGUMENT if it does not match the schema. */
export function validResult<Schema extends TSchema>(schema: Schema, result: unknown): Wire<Schema> {
  // `Wire` only makes the validated type read-only.
  if (matches(schema, result)) return result as Wire<Schema>;
  throw invalidResult();
}

export function invalidResult(): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    'the process that handles the image returned an invalid result',
    {
      suggestion: 'the image may be malicious or exceed a limit; rebuild it, or use another image',
    },
  );
}
