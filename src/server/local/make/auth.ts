/**
 * Shell commands that define `auth`, which prints the header for curl's stdin, because other users can see the
 * arguments of a process. `first_token` is the function from "Check a server" in docs/operations.md.
 */
export const AUTH_COMMANDS: readonly string[] = [
  String.raw`first_token() { cat "$@" | LC_ALL=C tr -cd '!-~\n' | grep -m 1 '^[^#]'; }`,
  'token=$(first_token < deploy/secrets/token)',
  'auth() { echo "Authorization: Bearer $token"; }',
];
