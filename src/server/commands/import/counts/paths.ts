/**
 * Converts paths and URLs to counter keys for `--paths`. The result must be the same as that of `keyOf` in
 * docs/views.js.
 */

const HAS_ORIGIN = /^https?:\/\//i;

export const looksLikePath = (text: string): boolean => text.startsWith('/') || HAS_ORIGIN.test(text);

/**
 * Returns the key under which docs/views.js counts the page at `address`, or undefined if `address` is not a valid
 * URL.
 */
export function keyOfPath(prefix: string, address: string): string | undefined {
  const pathname = pathnameOf(address);
  if (pathname === undefined) return undefined;
  const path = pathname.includes('%') ? pathname.replaceAll(/(?:%[\da-f]{2})+/gi, decoded) : pathname;
  return prefix.replace(/\/$/, '') + (path.replace(/\/(?:index\.html)?$/, '') || '/index.html');
}

/**
 * Returns what `location.pathname` would be in a browser that shows `address`, or undefined if `address` is not a
 * valid URL.
 */
function pathnameOf(address: string): string | undefined {
  // Simple paths skip the URL parser, which would take about a second for a million rows.
  if (/^\/[\w/-]*$/.test(address)) return address;
  const url = HAS_ORIGIN.test(address) ? address : `http://host/${address.replace(/^\//, '')}`;
  return URL.canParse(url) ? new URL(url).pathname : undefined;
}

/** Decodes a run of percent-encoded bytes. If the bytes are not valid UTF-8, returns them still encoded. */
function decoded(encoded: string): string {
  try {
    return decodeURI(encoded);
  } catch {
    return encoded;
  }
}
