/** API schema and endpoint for the Muster executables that a controller distributes. */
import { platforms } from '../lib/executable.ts';
import { nullable, Type, type Wire } from '../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../platform/http/api/endpoint.ts';

/** The single-file Muster executable for one platform. */
export const Executable = namedObject('Executable', {
  name: Type.String({ description: 'file name' }),
  version: Type.String(),
  sha256: nullable(
    Type.String({ description: 'null while the executable is being built; retry later' }),
  ),
  size_bytes: nullable(Type.Integer()),
});
export type ExecutableView = Wire<typeof Executable>;

export const PlatformField = Type.Enum([...platforms]);

export const programs = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /executables/:platform',
    summary: 'Show the Muster executable for a platform',
    role: 'viewer',
    input: { platform: PlatformField },
    output: refTo(Executable),
  }),
});
