/** API schemas and endpoints for user accounts. */

import { accountWeights, userNamePattern, workOfRemovedUser } from '../../../domain/roles.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Count, nullable, optional, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { Removal } from '../../../platform/removals/api.ts';
import { accountLimits } from '../limits.ts';
import { RequestsPerMinute, Role } from './keys.ts';

const quota = 'quota for all running work of the account together; null means no limit';
const quotas = {
  max_cpus: nullable(Type.Number({ minimum: 0, maximum: 1e6, description: quota })),
  max_memory_bytes: nullable(
    Type.Integer({ minimum: 0, maximum: 2 ** 53 - 1, description: quota }),
  ),
  max_gpus: nullable(Type.Integer({ minimum: 0, maximum: 1e6, description: quota })),
  requests_per_minute: RequestsPerMinute,
  host_network: Type.Boolean({
    description:
      'permits the host network, multi-node jobs and backups to servers, which admins always have',
  }),
};

export const User = namedObject('User', {
  name: Type.String(),
  role: Role,
  created_at: Time,
  issuer: nullable(
    Type.String({ description: 'the OpenID Connect provider, or `pam`; null for other users' }),
  ),
  unix_account: nullable(
    Type.String({
      description: 'the linked Unix account, whose password is accepted if PAM is on',
    }),
  ),
  password_changed_at: nullable(Time),
  disabled: Type.Boolean({ description: 'a disabled account cannot sign in or use its API keys' }),
  weight: Type.Number({
    description: 'fair-share weight; weight 2 gets twice the share of weight 1',
  }),
  max_running: nullable({
    ...Count,
    description: 'maximum number of concurrent tasks; null means no limit',
  }),
  ...quotas,
  sessions: { ...Count, description: 'number of active sessions' },
});
export type UserView = Wire<typeof User>;

const LinkedUser = namedObject('LinkedUser', {
  ...User.properties,
  remaining_keys: Type.Array(Type.String(), {
    description:
      'the logins and API keys that stay valid, although the password of the former Unix account may have created them',
  }),
});

const name = Type.String({ maxLength: 64 });
/**
 * A password. `maxLength` only bounds the work per request; the controller enforces the real length
 * limits when a password is set.
 */
const Password = Type.String({
  maxLength: 4 * platformLimits.passwordLengthMax,
  description: `${accountLimits.passwordLengthMin} to ${platformLimits.passwordLengthMax} characters`,
});

export const users = defineEndpoints('users', {
  list: endpoint({
    route: 'GET /users',
    summary: 'List user accounts',
    role: 'admin',
    output: Type.Array(refTo(User)),
  }),
  create: endpoint({
    route: 'POST /users',
    summary: 'Create a user account',
    role: 'admin',
    input: {
      name: Type.String({
        pattern: userNamePattern,
        description: 'identifies the user in the audit log and as the owner of tasks',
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
    summary: 'Change the role of a user',
    description:
      'The change applies from the next request of that user. Demoting an admin cancels the active tasks of the user and of their keys, and stops their services and schedules that need the admin role.',
    role: 'admin',
    input: { name, role: Role },
    output: refTo(User),
    audit: ({ name: subject, role }) => ({ action: 'user.role', subject, details: `role ${role}` }),
  }),
  setPassword: endpoint({
    route: 'POST /users/:name/password',
    summary: 'Set a new password',
    description:
      'Users who change their own password must supply the current one. Their other sessions are revoked.',
    role: 'admin or self',
    input: {
      name,
      password: Password,
      current_password: Type.Optional({
        ...Password,
        description: 'required when users change their own password',
      }),
    },
    output: refTo(User),
    audit: ({ name: subject }) => ({ action: 'user.password', subject }),
  }),
  link: endpoint({
    route: 'POST /users/:name/unix-account',
    summary: 'Link a user to a Unix account of the controller',
    description:
      'The user can then also sign in with the password of that account, and keeps their role. Requires `pam.enabled`. Changing or removing a link revokes the other sessions of the user.',
    role: 'admin',
    input: {
      name,
      unix_account: nullable(
        Type.String({ pattern: '^\\w[\\w.@-]{0,63}$', description: 'null removes the link' }),
      ),
    },
    output: refTo(LinkedUser),
    audit: ({ name: subject, unix_account: account }) =>
      account === null
        ? { action: 'user.unlink', subject }
        : { action: 'user.link', subject, details: account },
  }),
  setDisabled: endpoint({
    route: 'POST /users/:name/disabled',
    summary: 'Disable or enable an account',
    description:
      'Disabling an account revokes its sessions and sign-in links, and suspends its API keys.',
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
    summary:
      'Set the fair-share weight, quotas, request rate limit and host network permission of an account',
    description:
      'Running tasks are not affected, except that they are cancelled if they lose the host network. Omitted fields keep their values.',
    role: 'admin',
    input: {
      name,
      ...optional({
        weight: Type.Number({
          minimum: accountWeights.min,
          maximum: accountWeights.max,
          description:
            'fair-share weight; under contention, weight 2 gets twice the share of weight 1',
        }),
        ...quotas,
        max_running: nullable(
          Type.Integer({
            minimum: 1,
            maximum: taskLimits.activeTasksMax,
            description: 'maximum number of concurrent tasks; null means no limit',
          }),
        ),
      }),
    },
    output: refTo(User),
    audit: ({ name: subject, weight, max_running: maxRunning, ...others }) => ({
      action: 'user.limits',
      subject,
      details: [
        ...(weight === undefined ? [] : [`weight ${weight}`]),
        ...(maxRunning === undefined ? [] : [`max running ${maxRunning ?? 'all'}`]),
        ...Object.entries(others).map(([field, value]) => `${field} ${value ?? 'all'}`),
      ].join(', '),
    }),
  }),
  previewRemoval: endpoint({
    route: 'GET /users/:name/removal',
    summary: 'Show what removing an account would stop',
    role: 'admin',
    input: { name },
    output: refTo(Removal),
  }),
  remove: endpoint({
    route: 'DELETE /users/:name',
    summary: 'Remove an account',
    description:
      'Revokes its sessions, sign-in links and API keys. Its volumes, secrets and memory regions remain. ' +
      'Fails with `CONFLICT` if the account or its keys have active work and `work` is omitted.',
    role: 'admin',
    input: {
      name,
      work: Type.Optional(
        Type.Enum([...workOfRemovedUser], {
          description:
            '`stop` cancels its tasks and job arrays, pauses its schedules and stops its services',
        }),
      ),
    },
    output: refTo(User),
    audit: ({ name: subject, work }) => ({
      action: 'user.remove',
      subject,
      ...(work && { details: `${work} its work` }),
    }),
  }),
});
