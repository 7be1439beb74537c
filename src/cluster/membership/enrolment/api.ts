/** API schemas and endpoints for invitations and join requests. */

import { invitationKinds } from '../../../domain/cluster/join-code.ts';
import {
  JoinAnswer,
  JoinByCode,
  JoinOffer,
  JoinProgress,
} from '../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { nodeRoles } from '../../../domain/nodes/node-roles.ts';
import { apiRoles } from '../../../domain/roles.ts';
import { nullable, Texts, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { lossFields, Removal } from '../../../platform/removals/api.ts';
import { deviceFields } from '../../accounts/api/logins.ts';

const lent = Type.Optional(
  Type.Boolean({
    description:
      'admit a lent machine, which obeys only its owner, and gets only work that opts in until it is trusted; default false',
  }),
);

const invitationFields = {
  id: Type.String({ description: 'used to revoke the invitation; not secret' }),
  kind: Type.Enum([...invitationKinds], { description: 'the mode of the machine, or `user`' }),
  name: nullable(Type.String({ description: 'the name that the node gets' })),
  user: nullable(Type.String({ description: 'the user whom the invitation signs in' })),
  creates_user: Type.Boolean(),
  roles: Texts,
  created_at: Time,
  expires_at: Time,
  used_from: nullable(Type.String({ description: 'address of the first use' })),
  node_id: nullable(Type.String({ description: 'the node that has joined with the invitation' })),
  node: nullable(Type.String({ description: 'the present name of that node' })),
  is_node_removed: Type.Optional(Type.Boolean()),
};

/** An open or recently used invitation, without its secret. */
export const Invitation = namedObject('Invitation', invitationFields);
export type InvitationView = Wire<typeof Invitation>;

/** A new invitation. Its secret is returned only once. */
export const JoinCode = namedObject('JoinCode', {
  ...invitationFields,
  summary: Type.String({ description: 'the effect of the invitation, in words' }),
  code: Type.String(),
  link: nullable(
    Type.String({
      description:
        'the page on which the user chooses a first password; null for a machine, for your own device, and for a user who has a password',
    }),
  ),
  command: Type.String({ description: 'shell command for a machine that has Muster' }),
  install_command: Type.String({
    description: 'shell command that first installs Muster with curl',
  }),
  wget_command: Type.String({ description: 'the same with wget' }),
  powershell_command: Type.String({ description: 'the same for PowerShell on Windows' }),
});
export type JoinCodeView = Wire<typeof JoinCode>;

export const LoginByCode = Type.Object({
  code_id: JoinByCode.properties.code_id,
  secret: JoinByCode.properties.secret,
  device: Type.String({ maxLength: 255, description: 'host name of the client' }),
  node_id: deviceFields.node_id,
});
export type LoginByCode = Wire<typeof LoginByCode>;

export const JoinRequest = namedObject('JoinRequest', {
  id: Type.String(),
  name: Type.String(),
  address: Type.String(),
  digits: nullable(
    Type.String({ description: 'six-digit verification code shown on both machines' }),
  ),
  requested_at: Time,
  expires_at: Time,
  state: Type.String(),
});
export type JoinRequestView = Wire<typeof JoinRequest>;

/** Responses to a machine that is not yet a member. See `src/domain/cluster/join-messages.ts`. */
export const JoinResponseSchema = named('JoinResponse', JoinAnswer);
export const JoinOfferSchema = named('JoinOffer', JoinOffer);
export const JoinProgressSchema = named('JoinProgress', JoinProgress);

const inviteFields = {
  ttl_ms: Type.Optional(
    Type.Integer({
      minimum: 1000,
      maximum: clusterLimits.joinCodeMsMax,
      description:
        'lifetime; default: 10 minutes, or 3 days for a lent machine and for roles up to submitter',
    }),
  ),
  address: Type.Optional(
    Type.String({
      maxLength: 260,
      description: '`host[:port]` at which the machine reaches the leader',
    }),
  ),
};
const revokeFields = {
  id: Id,
  undo: Type.Optional(
    Type.Boolean({
      description:
        'required for a used invitation: removes the node, login or user that it created',
    }),
  ),
};
const Name = Type.String({ minLength: 1, maxLength: 64 });

export const nodeInvitations = defineEndpoints('nodes', {
  invite: endpoint({
    route: 'POST /join/codes',
    summary: 'Invite a machine',
    description: 'The invitation enrols one machine.',
    role: 'admin',
    input: {
      ...inviteFields,
      name: Type.Optional({ ...Name, description: 'node name; default: the host name' }),
      roles: Type.Optional(
        Type.Array(Type.Enum([...nodeRoles]), { minItems: 1, uniqueItems: true }),
      ),
      gateway: Type.Optional(Type.Boolean({ description: 'adds the gateway role to `roles`' })),
      lent,
      login: Type.Optional(
        Type.Boolean({ description: 'also signs the caller in on the machine' }),
      ),
    },
    output: refTo(JoinCode),
    creates: true,
    audit: (input) => ({
      action: 'join_code.create',
      subject: input.name ?? 'join code',
      ...((input.lent || input.login) && { details: input.lent ? 'lent' : 'with login' }),
    }),
  }),
  list: endpoint({
    route: 'GET /join/codes',
    summary: 'List the open and recently used invitations of machines',
    role: 'admin',
    output: Type.Array(refTo(Invitation)),
  }),
  previewRevocation: endpoint({
    route: 'GET /join/codes/:id/removal',
    summary: 'Show what undoing the invitation of a machine would lose and stop',
    role: 'admin',
    input: { id: Id },
    output: refTo(Removal),
  }),
  revoke: endpoint({
    route: 'DELETE /join/codes/:id',
    summary: 'Revoke the invitation of a machine',
    role: 'admin',
    input: { ...revokeFields, ...lossFields },
    output: refTo(Invitation),
    audit: ({ id }) => ({ action: 'join_code.end', subject: id }),
  }),
});

const ownDevices = 'Users other than admins can manage only the invitations of their own devices.';

export const userInvitations = defineEndpoints('users', {
  invite: endpoint({
    route: 'POST /user-invitations',
    summary: 'Invite a new user, or a device of an existing user',
    description: ownDevices,
    role: 'viewer',
    input: {
      ...inviteFields,
      name: Name,
      role: Type.Optional(
        Type.Enum([...apiRoles], { description: 'role of a new user; default: submitter' }),
      ),
    },
    output: refTo(JoinCode),
    creates: true,
    audit: ({ name, role }) => ({
      action: 'user.invite',
      subject: name,
      ...(role && { details: role }),
    }),
  }),
  list: endpoint({
    route: 'GET /user-invitations',
    summary: 'List the open and recently used invitations of users',
    description: ownDevices,
    role: 'viewer',
    output: Type.Array(refTo(Invitation)),
  }),
  previewRevocation: endpoint({
    route: 'GET /user-invitations/:id/removal',
    summary: 'Show what undoing the invitation of a user would stop',
    description: ownDevices,
    role: 'viewer',
    input: { id: Id },
    output: refTo(Removal),
  }),
  revoke: endpoint({
    route: 'DELETE /user-invitations/:id',
    summary: 'Revoke the invitation of a user',
    description: ownDevices,
    role: 'viewer',
    input: revokeFields,
    output: refTo(Invitation),
    audit: ({ id }) => ({ action: 'user.uninvite', subject: id }),
  }),
});

/** Endpoints for join requests. The routes that joining machines call are in `routes/`. */
export const joining = defineEndpoints('nodes', {
  requests: endpoint({
    route: 'GET /nodes/requests',
    summary: 'List pending join requests',
    role: 'admin',
    output: Type.Array(refTo(JoinRequest)),
  }),
  approve: endpoint({
    route: 'POST /nodes/requests/:id/approve',
    summary: 'Approve a join request',
    role: 'admin',
    input: {
      id: Id,
      lent,
      digits: Type.Optional(
        Type.String({
          pattern: '^[0-9]{6}$',
          description: 'verification code shown on the joining machine',
        }),
      ),
    },
    output: refTo(JoinRequest),
    audit: (input) => ({
      action: 'node.approve',
      subject: input.id,
      details: input.lent ? 'lent' : 'managed',
    }),
  }),
  deny: endpoint({
    route: 'POST /nodes/requests/:id/deny',
    summary: 'Deny a join request',
    role: 'admin',
    input: { id: Id },
    output: refTo(JoinRequest),
    audit: ({ id }) => ({ action: 'node.deny', subject: id }),
  }),
});

export const Controller = Type.Object({
  id: Type.String(),
  name: Type.String(),
  https: Type.String({ description: 'host:port' }),
  link: Type.String({ description: 'host:port' }),
});
export type ControllerView = Wire<typeof Controller>;
