/** API schemas and endpoints for join codes and join requests. */

import { JoinAnswer, JoinOffer, JoinProgress } from '../../../domain/cluster/join-messages.ts';
import { nodeRoles } from '../../../domain/nodes/node-roles.ts';
import { nullable, Texts, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

const trusted = Type.Boolean({ description: 'whether the machine joins as a trusted node' });
const untrusted = Type.Optional(
  Type.Boolean({
    description:
      'admit a borrowed machine, which gets no secrets or certificates and runs only work that allows it; default false',
  }),
);

export const JoinCode = namedObject('JoinCode', {
  id: Type.String({ description: 'used to revoke the code; not secret' }),
  code: Type.String(),
  expires_at: Time,
  command: Type.String({ description: 'command to run on the joining machine' }),
  install_command: Type.String({
    description: 'shell command that installs Muster and then joins',
  }),
  powershell_command: Type.String({ description: 'the same for PowerShell on Windows' }),
  trusted,
});
export type JoinCodeView = Wire<typeof JoinCode>;

/** A join code that is still valid. The code itself is returned only when it is created. */
export const ActiveJoinCode = namedObject('ActiveJoinCode', {
  id: Type.String(),
  created_at: Time,
  expires_at: Time,
  roles: Texts,
  trusted,
});
export type ActiveJoinCodeView = Wire<typeof ActiveJoinCode>;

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

/**
 * Endpoints for administering enrolment. The routes that joining machines call are in `routes.ts`.
 */
export const joining = defineEndpoints('nodes', {
  invite: endpoint({
    route: 'POST /join/codes',
    summary: 'Create a join code',
    description: 'The code enrols one machine.',
    role: 'admin',
    input: {
      ttl_ms: Type.Optional(
        Type.Integer({ minimum: 1000, description: 'lifetime of the code; default: 10 minutes' }),
      ),
      roles: Type.Optional(
        Type.Array(Type.Enum([...nodeRoles]), { minItems: 1, uniqueItems: true }),
      ),
      allow_upgrades: Type.Optional(
        Type.Boolean({
          description:
            'adds `--allow-upgrades` to the commands, with which the machine’s owner allows remote upgrades with a local build key',
        }),
      ),
      allow_unisolated: Type.Optional(
        Type.Boolean({
          description:
            'adds `--allow-unisolated` to the commands, with which the machine’s owner allows work that the node cannot isolate',
        }),
      ),
      gateway: Type.Optional(Type.Boolean({ description: 'adds the gateway role to `roles`' })),
      untrusted,
    },
    output: refTo(JoinCode),
    creates: true,
    audit: (input) => ({
      action: 'join_code.create',
      subject: 'join code',
      ...(input.untrusted && { details: 'untrusted' }),
    }),
  }),
  invitations: endpoint({
    route: 'GET /join/codes',
    summary: 'List valid join codes',
    role: 'admin',
    output: Type.Array(refTo(ActiveJoinCode)),
  }),
  endInvitation: endpoint({
    route: 'DELETE /join/codes/:id',
    summary: 'Revoke a join code',
    description: 'The code can no longer be used to join.',
    role: 'admin',
    input: { id: Id },
    output: refTo(ActiveJoinCode),
    audit: ({ id }) => ({ action: 'join_code.end', subject: id }),
  }),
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
      untrusted,
      digits: Type.Optional(
        Type.String({
          pattern: '^[0-9]{6}$',
          description: 'verification code shown on the joining machine',
        }),
      ),
    },
    output: refTo(JoinRequest),
    audit: ({ id, untrusted: isUntrusted = false }) => ({
      action: 'node.approve',
      subject: id,
      details: isUntrusted ? 'untrusted' : 'trusted',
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
