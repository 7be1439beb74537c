/** API schema and endpoints for grants on services, volumes, secrets, shares, tasks and schedules. */

import { accessLevels, grantKinds } from '../../../cluster/accounts/model/grants.ts';
import { unixOwnerPattern } from '../../../domain/nodes/shares.ts';
import { optional, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

const AccessLevel = Type.Enum([...accessLevels]);

const resource = {
  kind: Type.Enum([...grantKinds]),
  name: Type.String({
    minLength: 1,
    maxLength: 256,
    description:
      'name of the service, volume or secret, directory or name of a share, or id of a task, job array or schedule',
  }),
};
const grantee = Type.String({
  minLength: 1,
  maxLength: 128,
  description: '`user:NAME` or `key:NAME`',
});

const Grant = namedObject('Grant', {
  ...resource,
  owner: Type.String({ description: 'owner of the resource' }),
  grantee,
  access: Type.Enum([...accessLevels, 'none']),
  state: Type.Enum(['pending', 'active', 'orphaned', 'revoked'], {
    description:
      '`pending` until the grantee accepts this access; `orphaned` if the grantee was removed',
  }),
  granted_by: Type.String(),
  granted_at: Time,
});
export type GrantView = Wire<typeof Grant>;

const GrantChange = namedObject('GrantChange', {
  ...Grant.properties,
  stopped: Type.Array(Type.String(), {
    description:
      'the grantee’s services, schedules, job arrays and tasks that lost access; at most 10',
  }),
  warnings: Type.Optional(
    Type.Array(Type.String(), {
      description: 'what a node needs before the grantee can write to a served share',
    }),
  ),
  root_directories: Type.Optional(
    Type.Array(Type.String(), {
      description:
        'the `NODE:PATH` of each directory that the grantee cannot write to until `chown` takes it from root',
    }),
  ),
});
export type GrantChangeView = Wire<typeof GrantChange>;

export const grants = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /grants',
    summary: 'List the grants on services, volumes, secrets, shares, tasks and schedules',
    role: 'viewer',
    input: optional(resource),
    output: Type.Array(refTo(Grant)),
  }),
  grant: endpoint({
    route: 'POST /grants',
    summary: 'Give a user or API key access to a service, volume, secret, share, task or schedule',
    description:
      'Replaces an existing grant. The default access is `read`. The grantee must accept it, unless the caller is an admin or it is on a task or schedule.',
    role: 'owner',
    input: {
      ...resource,
      grantee,
      ...optional({
        access: AccessLevel,
        chown: Type.String({
          pattern: unixOwnerPattern,
          description:
            'with write access to a share that root owns, the Unix `USER[:GROUP]` that gets its directory',
        }),
      }),
    },
    output: refTo(GrantChange),
    audit: ({ kind, name, grantee: to, access = 'read', chown }) => ({
      action: `${kind}.grant`,
      subject: name,
      details: `${access} access for ${to}${chown ? `; directory given to ${chown}` : ''}`,
    }),
  }),
  accept: endpoint({
    route: 'POST /grants/accept',
    summary: 'Accept a grant that was made to the caller',
    role: 'submitter',
    input: resource,
    output: refTo(GrantChange),
    audit: ({ kind, name }) => ({ action: `${kind}.grant.accept`, subject: name }),
  }),
  revoke: endpoint({
    route: 'POST /grants/revoke',
    summary: 'Revoke a grant, and stop the work that relies on it',
    description: 'The owner, an admin or the grantee can revoke a grant.',
    role: 'owner',
    input: { ...resource, grantee },
    output: refTo(GrantChange),
    audit: ({ kind, name, grantee: from }) => ({
      action: `${kind}.grant.revoke`,
      subject: name,
      details: from,
    }),
  }),
});
