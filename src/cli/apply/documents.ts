/** The schemas of the documents that `muster export` writes and `muster apply` reads. */

import { BackupSettings } from '../../apps/backups/api.ts';
import { projectOptions } from '../../apps/compose/api.ts';
import { ServiceDefinition } from '../../apps/services/api.ts';
import { ApplicationName, ReplicationSettings } from '../../apps/volumes/api.ts';
import { policies } from '../../core/policy/api.ts';
import { pools } from '../../core/pools/api.ts';
import { scheduleFields } from '../../core/tasks/schedules/api.ts';
import { optional, type TSchema, Type, target, type Wire } from '../../lib/schema.ts';
import { alerts } from '../../observability/alerts/api.ts';
import { closed, Id } from '../../platform/http/api/endpoint.ts';

const withheld = Type.Optional(
  Type.Object(
    { variables: Type.Array(Type.String()) },
    {
      ...closed,
      description:
        'variables that keep their values in the cluster, unless NAME.env beside this file sets them',
    },
  ),
);

const documentOf = <const Kind extends string, Fields extends Record<string, TSchema>>(
  kind: Kind,
  fields: Fields,
) => Type.Object({ kind: Type.Literal(kind), ...fields }, closed);

/** In the order in which they are applied. */
export const documentSchemas = {
  policy: documentOf('policy', { name: Id, source: policies.apply.input.source }),
  pool: documentOf('pool', { ...pools.add.input, ...optional({ paused: Type.Boolean() }) }),
  alert: documentOf('alert', alerts.setRule.input),
  project: documentOf('project', {
    name: Type.String({ pattern: '^[a-z0-9][a-z0-9_-]*$' }),
    files: Type.Optional(
      Type.Array(Type.String(), {
        description:
          'the files in the directory NAME beside this file to send besides `compose_files` and `.env`',
      }),
    ),
    data_node: Type.Optional(
      Type.String({
        description: 'the node that has the project’s directories; a new project starts only there',
      }),
    ),
    ...projectOptions,
  }),
  service: documentOf('service', { ...ServiceDefinition.properties, withheld }),
  schedule: documentOf('schedule', {
    name: Type.String({ minLength: 1 }),
    ...scheduleFields,
    withheld,
  }),
  backup: documentOf('backup', {
    name: ApplicationName,
    repositories: Type.Array(Type.Object(BackupSettings.properties, closed), { minItems: 1 }),
  }),
  replication: documentOf('replication', {
    name: ApplicationName,
    ...ReplicationSettings.properties,
  }),
};

export type KindName = keyof typeof documentSchemas;
export type Documents = { readonly [Name in KindName]: Wire<(typeof documentSchemas)[Name]> };

// The keys of an object literal.
export const kindNames = Object.keys(documentSchemas) as readonly KindName[];

export const schemaFile = 'muster.schema.json';

/** A self-contained JSON Schema for editors. */
export function schemaText(): string {
  const schema = {
    $schema: 'http://json-schema.org/draft-07/schema#',
    title: 'Muster configuration',
    oneOf: Object.values(documentSchemas),
  };
  const inline = (key: string, value: unknown) => {
    if (key === '$id') return undefined;
    return typeof value === 'object' && value !== null && target in value ? value[target] : value;
  };
  return `${JSON.stringify(schema, inline, 2)}\n`;
}
