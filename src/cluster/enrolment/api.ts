import { nullable, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { nodeRoles } from '../identity/model/node-record.ts';
import { LocalRole, localRoleField } from '../nodes/api.ts';
import { JoinAnswer, JoinOffer, JoinProgress } from './model/join-messages.ts';

export const JoinCode = namedObject('JoinCode', {
  id: Type.String({ description: 'by which it is ended; not secret' }),
  code: Type.String(),
  expires_at: Time,
  command: Type.String({ description: 'what to type on the machine that joins' }),
  install_command: Type.String({
    description: 'the same for one without Muster: a line for its shell, which installs it first',
  }),
  local_role: LocalRole,
});
export type JoinCodeView = Wire<typeof JoinCode>;

/** A join code that still lets a machine in. The code itself was shown once. */
export const OpenJoinCode = namedObject('OpenJoinCode', {
  id: Type.String(),
  created_at: Time,
  expires_at: Time,
  roles: Texts,
  local_role: LocalRole,
});
export type OpenJoinCodeView = Wire<typeof OpenJoinCode>;

export const JoinRequest = namedObject('JoinRequest', {
  id: Type.String(),
  name: Type.String(),
  address: Type.String(),
  digits: nullable(Type.String({ description: 'the six digits that both sides show' })),
  requested_at: Time,
  expires_at: Time,
  state: Type.String(),
});
export type JoinRequestView = Wire<typeof JoinRequest>;

/** What a machine is answered that is no member yet: see `core/trust/join-messages.ts`. */
export const JoinAnswerSchema = named('JoinAnswer', JoinAnswer);
export const JoinOfferSchema = named('JoinOffer', JoinOffer);
export const JoinProgressSchema = named('JoinProgress', JoinProgress);

/** What members do about machines that join. What those call themselves is written by hand. */
export const joining = defineEndpoints('nodes', {
  invite: endpoint({
    route: 'POST /join/codes',
    summary: 'Make a join code',
    description: 'It lets one machine in.',
    role: 'admin',
    input: {
      ttl_ms: Type.Optional(Type.Integer({ minimum: 1000, description: 'default 10 minutes' })),
      roles: Type.Optional(
        Type.Array(Type.Enum([...nodeRoles]), { minItems: 1, uniqueItems: true }),
      ),
      local_role: Type.Optional(localRoleField),
    },
    output: refTo(JoinCode),
    creates: true,
    audit: () => ({ action: 'join_code.create', subject: 'join code' }),
  }),
  invitations: endpoint({
    route: 'GET /join/codes',
    summary: 'List join codes that still let a machine in',
    role: 'admin',
    output: Type.Array(refTo(OpenJoinCode)),
  }),
  endInvitation: endpoint({
    route: 'DELETE /join/codes/:id',
    summary: 'End a join code',
    description: 'Nobody joins with it any more.',
    role: 'admin',
    input: { id: Id },
    output: refTo(OpenJoinCode),
    audit: ({ id }) => ({ action: 'join_code.end', subject: id }),
  }),
  requests: endpoint({
    route: 'GET /nodes/requests',
    summary: 'List machines that ask to join',
    role: 'admin',
    output: Type.Array(refTo(JoinRequest)),
  }),
  approve: endpoint({
    route: 'POST /nodes/requests/:id/approve',
    summary: 'Let a machine in that asks to join',
    role: 'admin',
    input: {
      id: Id,
      local_role: Type.Optional(localRoleField),
      digits: Type.Optional(
        Type.String({ pattern: '^[0-9]{6}$', description: 'as the machine that joins shows them' }),
      ),
    },
    output: refTo(JoinRequest),
    audit: ({ id, local_role: role = 'submitter' }) => ({
      action: 'node.approve',
      subject: id,
      details: `people there: ${role}`,
    }),
  }),
  deny: endpoint({
    route: 'POST /nodes/requests/:id/deny',
    summary: 'Turn away a machine that asks to join',
    role: 'admin',
    input: { id: Id },
    output: refTo(JoinRequest),
    audit: ({ id }) => ({ action: 'node.deny', subject: id }),
  }),
});
