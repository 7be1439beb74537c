/** The controller's response to a node that is about to download a blob. */
import { type Static, Type } from '../../lib/schema.ts';

/** A node from which to download a blob, and the ticket that it has issued for that download. */
export const BlobSource = Type.Object({
  node_id: Type.String(),
  host: Type.String(),
  port: Type.Integer({ minimum: 1, maximum: 65_535 }),
  ticket: Type.String({ pattern: '^[0-9a-f]{64}$' }),
});
export type BlobSource = Static<typeof BlobSource>;

/** `source` is null if the blob must be downloaded from the controller. */
export const BlobSourceResponse = Type.Object({ source: Type.Union([BlobSource, Type.Null()]) });
