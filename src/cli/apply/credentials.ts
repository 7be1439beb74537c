/** Recognises probable credentials that are not stored as secrets. */

const secretName = /pass|pwd|secret|token|key|credential|auth|salt|dsn|webhook|(^|_)pw($|_)/i;
/** A login in a URL or a DSN, a private key, a bearer token, and the tokens of well-known issuers. */
const secretValue =
  /:\/\/[^/\s$]{1,500}@|:[^\s$]{1,200}@(tcp|unix)\(|PRIVATE KEY|Bearer \w|\b(gh[opsu]_|github_pat_|glpat-|hf_|sk-|sk_live_|xox[abp]-|AKIA|eyJ)[\w-]{16}|hooks\.slack\.com\/|\/api\/webhooks\//;
/** Each has groups for the name and the value: `name=value` or `name: value`, and `--name value`. */
const assignments = [
  /\b([A-Z][A-Z0-9_]{1,80})["']?[:=] *["']?(?=(\S{1,200}))/g,
  /\b(\w{0,80}(?:password|passwd|secret|token|api_?key))["']?[:=] *["']?(?=(\S{1,200}))/gi,
  /(--[\w-]{0,80}(?:pass|password|secret|token|key))["',\s=]{1,40}(?:- ["']?)?(?=(\S{1,200}))/g,
];
/** Neither a path, an option, a YAML mapping nor a reference to a variable, unless that has a default. */
const literal = /^(?!\{(\w+:)?$)[^"'/?$-][^$]*$|^\$\{\w+:?-[^}$]/;

/** Describes the credentials in a file or a command, without their values. */
export function credentialsIn(text: string): string[] {
  const names = assignments
    .flatMap((pattern) => [...text.matchAll(pattern)])
    .flatMap(([, name = '', value = '']) =>
      secretName.test(name) && literal.test(value) ? name : [],
    );
  return [...new Set(names), ...(secretValue.test(text) ? ['a login or token'] : [])];
}

export const looksSecret = (name: string, value: string): boolean =>
  secretName.test(name) ||
  /:\/\/[^/\s]*@|(password|token|key)=/i.test(value) ||
  credentialsIn(value).length > 0;
