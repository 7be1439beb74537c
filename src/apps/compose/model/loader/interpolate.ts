/** Variable interpolation, as in https://compose-spec.io (chapter 12). */

export interface Interpolation {
  variable(name: string): string | undefined;
  /** Called for a variable without a default that is not set. */
  unset(name: string): void;
  problem(message: string): void;
}

const nestingMax = 32;
/** The longest result. Variables that refer to each other could otherwise grow exponentially. */
const lengthMax = 1 << 20;

/** Substitutes `$NAME`, `${NAME}` and the forms with `:-`, `-`, `:?`, `?`, `:+` and `+`. */
export function interpolate(text: string, context: Interpolation, depth = 0): string {
  const reference = /\$(?:(\$)|([A-Za-z_]\w*)|\{)/g;
  let result = '';
  let done = 0;
  for (let found = reference.exec(text); found !== null; found = reference.exec(text)) {
    const [, dollar, name] = found;
    result += text.slice(done, found.index);
    if (dollar !== undefined) result += dollar;
    else if (name !== undefined) result += valueOf(name, context);
    else {
      const end = closingBrace(text, reference.lastIndex);
      const value =
        end === -1 || depth > nestingMax
          ? undefined
          : expand(text.slice(reference.lastIndex, end), context, depth);
      if (value === undefined) {
        context.problem('invalid interpolation: write ${NAME}, or $$ for a literal dollar sign');
        return '';
      }
      result += value;
      reference.lastIndex = end + 1;
    }
    done = reference.lastIndex;
    if (result.length > lengthMax) {
      context.problem(`the value is longer than ${lengthMax} characters after interpolation`);
      return '';
    }
  }
  return result + text.slice(done);
}

function valueOf(name: string, context: Interpolation): string {
  const value = context.variable(name);
  if (value === undefined) context.unset(name);
  return value ?? '';
}

/** Returns the index of the brace that closes an expression, or -1. */
function closingBrace(text: string, start: number): number {
  let open = 1;
  let last = -1;
  for (let at = start; at < text.length; at++) {
    if (text[at] === '{') open += 1;
    if (text[at] !== '}') continue;
    open -= 1;
    last = at;
    if (open === 0) break;
  }
  return last;
}

/** Evaluates the text between the braces. Returns undefined if its syntax is invalid. */
function expand(expression: string, context: Interpolation, depth: number): string | undefined {
  const [, name, colon, operator, word = ''] =
    /^([A-Za-z_]\w*)(?:(:?)([-?+])(.*))?$/s.exec(expression) ?? [];
  if (name === undefined) return undefined;
  if (operator === undefined) return valueOf(name, context);
  const value = context.variable(name);
  const isPresent = value !== undefined && (colon === '' || value !== '');
  const alternative = () => interpolate(word, context, depth + 1);
  if (operator === '+') return isPresent ? alternative() : '';
  if (isPresent) return value;
  if (operator === '-') return alternative();
  const advice = word === '' ? 'set it in the environment or in .env' : alternative();
  context.problem(`the required variable ${name} has no value: ${advice}`);
  return '';
}
