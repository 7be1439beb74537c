import { limits } from '../../lib/limits.ts';
import { Count, nullable, optional, Time, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { accountWeights, userNamePattern } from '../model/roles.ts';
import { Role } from './keys.ts';

export const User = namedObject('User', {
  name: Type.String(),
  role: Role,
  created_at: Time,
  password_changed_at: Time,
  disabled: Type.Boolean({ description: 'kept, but it opens nothing: no sign-in, no keys' }),
  weight: Type.Number({
    description: 'one of 2 is due twice as much of the cluster as one of 1',
  }),
  max_running: nullable({
    ...Count,
    description: 'so many of its tasks run at once; null: as many as fit',
  }),
  sessions: { ...Count, description: 'browsers that are signed in' },
});
export type UserView = Wire<typeof User>;

const name = Type.String({ maxLength: 64 });
/** Its length in characters is checked with the rest; this bounds the work. */
const Password = Type.String({
  maxLength: 4 * limits.passwordLengthMax,
  description: `${limits.passwordLengthMin} to ${limits.passwordLengthMax} characters`,
});

export const users = defineEndpoints('users', {
  list: endpoint({
    route: 'GET /users',
    summary: 'List the accounts of people',
    role: 'admin',
    output: Type.Array(refTo(User)),
  }),
  create: endpoint({
    route: 'POST /users',
    summary: 'Make an account',
    role: 'admin',
    input: {
      name: Type.String({
        pattern: userNamePattern,
        description: 'stands in the audit log and as the owner of tasks',
      }),
      role: Role,
      password: Password,
    },
    output: refTo(User),
    creates: true,
    audit: ({ name: subject, role }) => ({
      action: 'user.create',
      subject,
      details: `role ${role}`,
    }),
  }),
  setRole: endpoint({
    route: 'POST /users/:name/role',
    summary: 'Change what a user may do',
    description: 'At their next call.',
    role: 'admin',
    input: { name, role: Role },
    output: refTo(User),
    audit: ({ name: subject, role }) => ({ action: 'user.role', subject, details: `role ${role}` }),
  }),
  setPassword: endpoint({
    route: 'POST /users/:name/password',
    summary: 'Set a new password',
    description: 'Who sets their own says the current one. Other sessions end.',
    role: 'admin or oneself',
    input: {
      name,
      password: Password,
      current_password: Type.Optional({
        ...Password,
        description: 'what it is now: needed of those who change their own',
      }),
    },
    output: refTo(User),
    audit: ({ name: subject }) => ({ action: 'user.password', subject }),
  }),
  setDisabled: endpoint({
    route: 'POST /users/:name/disabled',
    summary: 'Disable an account, or enable it again',
    description:
      'Disabling ends its sessions and sign-in links; its API keys do not work until it is enabled.',
    role: 'admin',
    input: { name, disabled: Type.Boolean() },
    output: refTo(User),
    audit: ({ name: subject, disabled }) => ({
      action: disabled ? 'user.disable' : 'user.enable',
      subject,
    }),
  }),
  setLimits: endpoint({
    route: 'POST /users/:name/limits',
    summary: 'Set how much of the cluster an account is due',
    description: 'What runs goes on; what is not named stays as it is.',
    role: 'admin',
    input: {
      name,
      ...optional({
        weight: Type.Number({
          minimum: accountWeights.min,
          maximum: accountWeights.max,
          description:
            'one of 2 is due twice as much as one of 1, when there is not enough for all',
        }),
        max_running: nullable(
          Type.Integer({
            minimum: 1,
            maximum: limits.activeTasksMax,
            description: 'so many of its tasks run at once; null: as many as fit',
          }),
        ),
      }),
    },
    output: refTo(User),
    audit: ({ name: subject, weight, max_running: maxRunning }) => ({
      action: 'user.limits',
      subject,
      details: [
        ...(weight === undefined ? [] : [`weight ${weight}`]),
        ...(maxRunning === undefined ? [] : [`max running ${maxRunning ?? 'all'}`]),
      ].join(', '),
    }),
  }),
  remove: endpoint({
    route: 'DELETE /users/:name',
    summary: 'Remove an account',
    description: 'Its sessions, sign-in links and API keys end; its tasks go on.',
    role: 'admin',
    input: { name },
    output: refTo(User),
    audit: ({ name: subject }) => ({ action: 'user.remove', subject }),
  }),
});
