import { platforms } from '../lib/executable.ts';
import { nullable, Type, type Wire } from '../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../platform/http/api/endpoint.ts';

/** Muster as one file. */
export const Program = namedObject('Program', {
  name: Type.String({ description: 'what the file is called' }),
  version: Type.String(),
  sha256: nullable(Type.String({ description: 'null: it is being made, ask again' })),
  size_bytes: nullable(Type.Integer()),
});
export type ProgramView = Wire<typeof Program>;

export const PlatformField = Type.Enum([...platforms]);

export const programs = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /programs/:platform',
    summary: 'Muster as one file for a kind of machine',
    role: 'viewer',
    input: { platform: PlatformField },
    output: refTo(Program),
  }),
});
