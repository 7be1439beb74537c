/** The requests with which a node transfers the small inputs and outputs of a bundle together. */

import { type Static, Type } from '../../lib/schema.ts';
import { taskLimits } from './limits.ts';
import { Sha256 } from './spec.ts';

/** The limits of one request. */
export const smallBlobLimits = { blobsMax: 256, bytesMax: 512 << 10 } as const;

const bounded = { maxItems: smallBlobLimits.blobsMax };
const Base64 = Type.String({ maxLength: 2 * taskLimits.smallFilesBytesMax });

export const SmallInputs = Type.Object({ hashes: Type.Array(Sha256, bounded) });
/** Null stands for a file that the node must request by itself, which also reports any error. */
export const SmallInputContents = Type.Object({
  contents: Type.Array(Type.Union([Base64, Type.Null()])),
});

export const SmallOutputs = Type.Object({
  files: Type.Array(
    Type.Object({ task_id: Type.String({ maxLength: 64 }), content_base64: Base64 }),
    bounded,
  ),
});
export type SmallOutput = Static<typeof SmallOutputs>['files'][number];
