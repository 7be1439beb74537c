/** The settings in which a command can differ from the attempt that it enters, as with `docker exec`. */
import { optional, Type, type Wire } from '../../lib/schema.ts';

export const ExecSettings = Type.Object(
  optional({
    user: Type.String({ maxLength: 256, pattern: '^\\w[\\w.-]*(:\\w[\\w.-]*)?$' }),
    workdir: Type.String({ maxLength: 4096, pattern: '^/[^\\u0000]*$' }),
    /** Each as `NAME=VALUE`. The variable files of container engines cannot hold line breaks. */
    env: Type.Array(
      Type.String({ maxLength: 4096, pattern: '^[A-Za-z_]\\w*=[^\\u0000\\r\\n]*$' }),
      { maxItems: 64 },
    ),
  }),
  { additionalProperties: false },
);
export type ExecSettings = Wire<typeof ExecSettings>;
