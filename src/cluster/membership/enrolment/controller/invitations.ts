/** Invitations of machines and users: their API handlers, and the requests of an invited machine. */
import {
  codeAddressesMax,
  codeIdBytes,
  defaultHttpsPort,
  invitationKind,
  invitationSummary,
  type JoinCodeRecord,
  joinCodeMsDefault,
  type LoginGrant,
  passwordSet,
} from '../../../../domain/cluster/join-code.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { defaultRoles } from '../../../../domain/nodes/node-record.ts';
import {
  type ApiRole,
  lesserRole,
  type UserRecord,
  userOfActor,
} from '../../../../domain/roles.ts';
import { errorText, MusterError } from '../../../../lib/errors.ts';
import type { Platform } from '../../../../lib/executable.ts';
import { withDefaultPort } from '../../../../lib/ip-address.ts';
import type { ExecutableFile } from '../../../../lib/ports/process.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import type { Call } from '../../../../platform/controller.ts';
import { creatorOfCaller } from '../../../../platform/http/api/caller.ts';
import type { Operations } from '../../../../platform/http/api/endpoint.ts';
import type { Consent, Removals, Target } from '../../../../platform/removals/controller.ts';
import type { LossAcceptance } from '../../../../platform/removals/model.ts';
import type { AuditedCommit, Step } from '../../../../platform/store/controller/collection.ts';
import type { LoginView } from '../../../accounts/api/logins.ts';
import { keyTarget, nodeTarget, userTarget } from '../../../accounts/controller/dependants.ts';
import type { Identities } from '../../../accounts/controller/identities.ts';
import type { Keys } from '../../../accounts/controller/keys.ts';
import type { Logins } from '../../../accounts/controller/logins.ts';
import type { Users } from '../../../accounts/controller/users.ts';
import {
  curlCommand,
  originOf,
  powerShellCommand,
  wgetCommand,
  withProof,
} from '../../../install/controller/invitation-commands.ts';
import type { ExecutableOperations } from '../../../install/controller/operations.ts';
import { checkGatewayIsWorker } from '../../identity/model/trust.ts';
import type {
  InvitationView,
  JoinCodeView,
  LoginByCode,
  nodeInvitations,
  userInvitations,
} from '../api.ts';
import type { Enrolment } from './enrolment.ts';
import type { JoinCodeOptions } from './join-codes.ts';

export interface InvitedAccounts {
  readonly users: Pick<Users, 'find' | 'setPassword' | 'revokePassword'>;
  readonly identities: Pick<Identities, 'revokeCreatedBy'>;
  readonly keys: Pick<Keys, 'byId'>;
  readonly logins: Pick<Logins, 'issue' | 'revoke'>;
  createUser(user: { name: string; role: ApiRole }, commit: AuditedCommit): Promise<UserRecord>;
  /** Also stops the user's work. */
  removeUser(name: string, consent: Consent, commit: AuditedCommit): Promise<unknown>;
}

interface InvitationDeps {
  readonly enrolment: Enrolment;
  readonly programs: ExecutableOperations;
  readonly clusterName: string;
  /** The controllers' API addresses. The first is this controller's. */
  addresses(): readonly string[];
  consoleOrigin(): string;
  serverKeyPem(): string;
  accounts(): InvitedAccounts;
  readonly removals: Removals;
  removeNode(id: string, consent: Consent, commit: AuditedCommit): Promise<void>;
}

/** What the page of an invitation shows. */
export interface LinkTerms {
  readonly cluster: string;
  readonly user: string;
  readonly role: ApiRole;
}

export class Invitations {
  readonly #deps: InvitationDeps;

  constructor(deps: InvitationDeps) {
    this.#deps = deps;
  }

  readonly forNodes: Operations<typeof nodeInvitations, Call> = {
    invite: async ({ name, lent = false, roles = defaultRoles, ...input }, call) => {
      if (lent && name === undefined)
        throw new MusterError(
          'INVALID_ARGUMENT',
          'the invitation of a lent machine needs a node name',
          {
            details:
              'its owner could otherwise choose a name that your scripts pass to --on, and receive their work',
            suggestion: 'run: muster nodes invite NAME --lent',
          },
        );
      const options = {
        addresses: this.#addresses(input.address),
        ttlMs: input.ttl_ms ?? (lent ? clusterLimits.joinCodeMsMax : joinCodeMsDefault),
        roles: input.gateway ? [...new Set([...roles, 'gateway' as const])] : roles,
        isUntrusted: lent,
        ...(name !== undefined && { name }),
        ...(input.login && { login: this.#ownLogin(call, lent) }),
      };
      checkGatewayIsWorker(options.roles);
      return await this.#create(options, call);
    },
    list: async () => (await this.#ofNodes()).map((it) => this.#view(it)),
    previewRevocation: async ({ id }) => await this.#preview(find(await this.#ofNodes(), id)),
    revoke: async (input, call) =>
      await this.#revoke(find(await this.#ofNodes(), input.id), input, call),
  };

  readonly forUsers: Operations<typeof userInvitations, Call> = {
    invite: async ({ name, role, address, ttl_ms: ttlMs }, call) => {
      const accounts = this.#deps.accounts();
      const known = accounts.users.find(name);
      if (!isAdmin(call) && !(known && actsAs(call, known))) {
        throw new MusterError('PERMISSION_DENIED', 'only an admin can invite another user', {
          suggestion: `ask an admin to run: muster users invite ${name}`,
        });
      }
      if (known && role !== undefined && role !== known.role) {
        throw new MusterError('CONFLICT', `${name} already exists, with the role ${known.role}`, {
          suggestion: `omit --role, or first run: muster users role ${name} ${role}`,
        });
      }
      if (known?.disabled) {
        throw new MusterError('CONFLICT', `the user ${name} is disabled`, {
          suggestion: `first run: muster users enable ${name}`,
        });
      }
      const addresses = this.#addresses(address);
      const user =
        known ??
        (await accounts.createUser(
          { name, role: role ?? 'submitter' },
          call.commit.withAuditFields({ action: 'user.create' }),
        ));
      // Otherwise, the thief of a login could keep access through a further device.
      const maker = actsAs(call, user) ? creatorOfCaller(call.caller) : null;
      const isPowerful = lesserRole(user.role, 'submitter') !== user.role;
      const options = {
        addresses,
        ttlMs: ttlMs ?? (isPowerful ? joinCodeMsDefault : clusterLimits.joinCodeMsMax),
        roles: [],
        login: {
          user: name,
          userCreatedAt: user.createdAt,
          role: user.role,
          isNewUser: known === undefined,
          maker,
        },
      };
      const origin = address === undefined ? this.#deps.consoleOrigin() : `https://${addresses[0]}`;
      return await this.#create(options, call, maySetPassword(options.login, user) ? origin : null);
    },
    list: async (_, call) => (await this.#ofUsers(call)).map((it) => this.#view(it)),
    previewRevocation: async ({ id }, call) =>
      await this.#preview(find(await this.#ofUsers(call), id)),
    revoke: async (input, call) =>
      await this.#revoke(find(await this.#ofUsers(call), input.id), input, call),
  };

  /**
   * Returns the line that install.sh reads: a proof, and then `building`, `error MESSAGE`, or
   * `ready SHA256 KIND USER PUBLIC_CODE SUMMARY`. Rejects with UNAUTHENTICATED for an unknown id.
   */
  async offer(id: string, platform: Platform): Promise<string> {
    const { enrolment, programs, clusterName } = this.#deps;
    const { record, problem } = await enrolment.inspectJoinCode(id);
    try {
      if (problem) throw problem;
      const file = await programs.waitForFile(platform);
      if (file === null) return withProof(record.tokenHash, 'building');
      const fields = [
        file.sha256,
        invitationKind(record),
        record.login?.user ?? '-',
        record.publicCode,
      ];
      return withProof(
        record.tokenHash,
        `ready ${fields.join(' ')} ${invitationSummary(record, clusterName)}`,
      );
    } catch (error) {
      if (!(error instanceof MusterError)) throw error;
      // The status must be 200, because curl and wget do not print the body of an error response.
      const text = [errorText(error), error.suggestion].filter(Boolean).join('; ');
      return withProof(
        record.tokenHash,
        `error ${text.replaceAll(/[^ -~]+/g, ' ').slice(0, 4000)}`,
      );
    }
  }

  /** Rejects with UNAUTHENTICATED unless the invitation is open. */
  async executable(id: string, platform: Platform): Promise<ExecutableFile> {
    const { problem } = await this.#deps.enrolment.inspectJoinCode(id);
    if (problem) throw problem;
    return await this.#deps.programs.file(platform);
  }

  /** Exchanges an invitation for its login. Rejects with UNAUTHENTICATED. */
  signIn(message: LoginByCode, source: string): Promise<LoginView> {
    return this.#deps.enrolment.redeemLogin(message, source, (grant, nodeId, commit) => {
      const user = this.#requireUser(grant);
      const login = {
        user: user.name,
        device: message.device,
        maker: grant.maker ?? null,
        nodeId: nodeId ?? message.node_id,
      };
      return this.#deps.accounts().logins.issue(login, commit);
    });
  }

  /** Describes the invitation of a link, without using it. Rejects with UNAUTHENTICATED. */
  async inspectLink(token: string): Promise<LinkTerms> {
    const { record, grant } = await this.#deps.enrolment.screenLogin(messageOfLink(token));
    if (invitationKind(record) !== 'user') throw setsNoPassword();
    const { name, role } = this.#requireUserOfLink(grant);
    return { cluster: this.#deps.clusterName, user: name, role };
  }

  /** Returns the user of a genuine link that has been used, or else undefined. */
  async userOfUsedLink(token: string): Promise<string | undefined> {
    const found = await this.#deps.enrolment
      .screenLogin(messageOfLink(token), { mayBeUsed: true })
      .catch(() => undefined);
    return found?.record.loginId === undefined ? undefined : this.#userOf(found.grant)?.name;
  }

  /**
   * Uses an invitation to set its user's first password. Rejects with UNAUTHENTICATED, or with
   * INVALID_ARGUMENT for a weak password, which leaves the invitation open.
   */
  async acceptLink(token: string, password: string, source: string): Promise<void> {
    await this.inspectLink(token);
    await this.#deps.enrolment.redeemLogin(
      messageOfLink(token),
      source,
      async (grant, _, commit) => {
        // Check at commit time, because the user may change while the password is hashed.
        const checked = commit.with(() => {
          this.#requireUserOfLink(grant);
          return [];
        });
        await this.#deps.accounts().users.setPassword(grant.user, password, checked);
        return { id: passwordSet };
      },
    );
  }

  #requireUserOfLink(grant: LoginGrant): UserRecord {
    const user = this.#requireUser(grant);
    if (maySetPassword(grant, user)) return user;
    throw setsNoPassword();
  }

  #requireUser(grant: LoginGrant): UserRecord {
    const user = this.#userOf(grant);
    if (user?.disabled === true || user === undefined)
      throw new MusterError('UNAUTHENTICATED', `the user ${grant.user} was removed or disabled`);
    if (lesserRole(user.role, grant.role) === user.role) return user;
    throw new MusterError('UNAUTHENTICATED', `${user.name} has a higher role than the invitation`, {
      suggestion: `ask an admin for a new one: muster users invite ${user.name}`,
    });
  }

  /** A later user of the same name is another user. */
  #userOf({ user, userCreatedAt }: LoginGrant): UserRecord | undefined {
    const found = this.#deps.accounts().users.find(user);
    return found?.createdAt === userCreatedAt ? found : undefined;
  }

  #ownLogin({ caller }: Call, isLent: boolean): LoginGrant {
    const user = this.#deps.accounts().users.find(userOfActor(caller.principal.actor));
    if (user && !isLent)
      return { user: user.name, userCreatedAt: user.createdAt, role: user.role, isNewUser: false };
    throw new MusterError(
      'INVALID_ARGUMENT',
      isLent
        ? 'the owner of a lent machine could read your login'
        : 'an API key has no user to sign in',
      { suggestion: 'omit --login, and invite the machine’s user with: muster users invite NAME' },
    );
  }

  #addresses(given: string | undefined): readonly string[] {
    if (given === undefined) return this.#deps.addresses();
    const known = this.#deps.addresses();
    const port = Number(known[0]?.split(':').at(-1) ?? defaultHttpsPort);
    const first = originOf(withDefaultPort(given, port)).slice('https://'.length);
    return [...new Set([first, ...known])].slice(0, codeAddressesMax);
  }

  async #create(
    options: JoinCodeOptions,
    { caller, commit }: Call,
    linkOrigin: string | null = null,
  ): Promise<JoinCodeView> {
    const { code, token, record } = await this.#deps.enrolment.createJoinCode(
      { ...options, maker: creatorOfCaller(caller) },
      commit,
    );
    const target = {
      address: options.addresses[0] ?? '',
      serverKeyPem: this.#deps.serverKeyPem(),
      token,
    };
    return {
      ...this.#view(record),
      summary: invitationSummary(record, this.#deps.clusterName),
      code,
      link: linkOrigin && `${linkOrigin}/invitation?token=${token}`,
      command: commandWithoutInstall(record, code),
      install_command: curlCommand(target),
      wget_command: wgetCommand(target),
      powershell_command: powerShellCommand(target),
    };
  }

  #view(record: JoinCodeRecord): InvitationView {
    return {
      id: record.id,
      kind: invitationKind(record),
      name: record.name ?? null,
      user: record.login?.user ?? null,
      creates_user: record.login?.isNewUser === true,
      roles: record.roles,
      created_at: isoTime(record.createdAt),
      expires_at: isoTime(record.expiresAt),
      used_from: record.firstUse?.source ?? null,
      node_id: record.usedBy,
      node: this.#deps.enrolment.node(record.usedBy)?.name ?? null,
      is_node_removed: this.#deps.enrolment.node(record.usedBy)?.state === 'removed',
    };
  }

  async #ofNodes(): Promise<readonly JoinCodeRecord[]> {
    return (await this.#deps.enrolment.listJoinCodes()).filter(
      (it) => invitationKind(it) !== 'user',
    );
  }

  async #ofUsers(call: Call): Promise<readonly JoinCodeRecord[]> {
    return (await this.#deps.enrolment.listJoinCodes()).filter((record) => {
      const user = invitationKind(record) === 'user' && record.login && this.#userOf(record.login);
      // Otherwise, the thief of a first invitation could delete the evidence.
      return user && (isAdmin(call) || (actsAs(call, user) && !record.login.isNewUser));
    });
  }

  /** Returns what an invitation has created, and still exists. */
  #createdBy({ firstUse, usedBy, login, loginId, createdAt }: JoinCodeRecord): readonly Target[] {
    const node = usedBy === null ? undefined : this.#deps.enrolment.node(usedBy);
    const isNewUser = firstUse && login?.isNewUser && this.#userOf(login);
    const key = loginId && !isNewUser ? this.#deps.accounts().keys.byId(loginId) : undefined;
    return [
      // A node that only rejoined was not created by this invitation.
      ...(node?.state === 'active' && node.joinedAt >= createdAt ? [nodeTarget(node)] : []),
      ...(isNewUser ? [userTarget(login.user)] : []),
      ...(key ? [keyTarget(key)] : []),
    ];
  }

  #preview(record: JoinCodeRecord) {
    return this.#deps.removals.preview(this.#createdBy(record));
  }

  async #revoke(
    record: JoinCodeRecord,
    { undo = false, ...acceptance }: LossAcceptance & { readonly undo?: boolean | undefined },
    call: Call,
  ): Promise<InvitationView> {
    const { enrolment } = this.#deps;
    const { firstUse, login } = record;
    if (firstUse && !undo) {
      throw new MusterError('CONFLICT', `the invitation was already used from ${firstUse.source}`, {
        suggestion: 'set `undo` to remove the node, the login or the user that it created',
      });
    }
    const accounts = this.#deps.accounts();
    const targets = this.#createdBy(record);
    const consent = await this.#deps.removals.consent(targets, acceptance);
    for (const { kind, id } of targets) {
      const entry = { action: `${kind}.remove`, details: `undoes the invitation ${record.id}` };
      const commit = call.commit.withAuditFields(entry);
      if (kind === 'node') await this.#deps.removeNode(id, consent, commit);
      else if (kind === 'user') await accounts.removeUser(id, consent, commit);
      else await accounts.logins.revoke(id, consent, commit);
    }
    if (record.loginId === passwordSet) {
      // A session with that password may have invited devices, nodes or users.
      for (const other of await enrolment.listJoinCodes())
        if (other.maker?.kind === 'user' && other.maker.id === login?.user && !other.firstUse)
          await enrolment.discardJoinCode(other.id);
    }
    await enrolment.endJoinCode(
      record,
      call.commit.with(() => this.#revocations(record)),
    );
    return this.#view(record);
  }

  #revocations({ login, loginId }: JoinCodeRecord): readonly Step[] {
    const { users, identities } = this.#deps.accounts();
    if (loginId !== passwordSet)
      return loginId ? identities.revokeCreatedBy({ kind: 'key', id: loginId }) : [];
    const user = login && this.#userOf(login);
    if (user === undefined) return [];
    return [
      ...identities.revokeCreatedBy({ kind: 'user', id: user.name }),
      users.revokePassword(user),
    ];
  }
}

/**
 * A link never replaces a password. The invitation of one's own device has no link, because the password
 * would outlive a stolen login that created it.
 */
function maySetPassword({ maker }: LoginGrant, user: UserRecord): boolean {
  return !maker && !user.password && !user.oidc && !user.isHostAccount && !user.unixAccount;
}

function find(visible: readonly JoinCodeRecord[], id: string): JoinCodeRecord {
  const record = visible.find((it) => it.id === id);
  if (record !== undefined) return record;
  throw new MusterError('NOT_FOUND', 'invitation not found', {
    details: 'it may have been revoked, or may have expired',
    suggestion: 'see: muster nodes invites, or muster users invites',
  });
}

function setsNoPassword(): MusterError {
  return new MusterError('UNAUTHENTICATED', 'this invitation cannot set a password');
}

function messageOfLink(token: string): LoginByCode {
  const idLength = 2 * codeIdBytes;
  return {
    code_id: token.slice(0, idLength),
    secret: token.slice(idLength),
    device: 'a browser, with a new password',
  };
}

const isAdmin = ({ caller }: Call) => caller.principal.role === 'admin';

/** A login has all of its user's role, so a credential with less must not create one. */
function actsAs({ caller: { principal } }: Call, user: UserRecord): boolean {
  return userOfActor(principal.actor) === user.name && principal.role === user.role;
}

function commandWithoutInstall(record: JoinCodeRecord, code: string): string {
  const kind = invitationKind(record);
  if (kind === 'user') return `MUSTER_JOIN=${code} muster login`;
  if (record.login) return `MUSTER_JOIN=${code} sh -c 'muster join --detach && muster login'`;
  return `muster join ${code}${kind === 'lent' ? ' --lent' : ''}`;
}
