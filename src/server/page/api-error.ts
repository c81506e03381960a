/** Represents the error responses that the page gets. */
import { members } from '../../common/runtime/decode.ts';

/** An error response from the server or a gateway. Any other error means that no valid response arrived. */
export class ApiError extends Error {
  /** The HTTP status. */
  readonly status: number;
  /** The error code, such as `no_space`. It is undefined if the body does not have the server's format. */
  readonly code: string | undefined;

  constructor(body: unknown, status: number) {
    const { code, message } = members(members(body)['error'] ?? {});
    super(typeof message === 'string' ? message : '');
    this.status = status;
    const hasOwnFormat = typeof message === 'string' && typeof code === 'string' && /^[a-z_]+$/.test(code);
    this.code = hasOwnFormat ? code : undefined;
  }
}

/** Returns the error code of the server's response, or undefined if the server itself has not answered. */
export const codeOf = (error: unknown): string | undefined =>
  error instanceof ApiError ? error.code : undefined;

/** Whether the server's store does not support the request. */
export const isNotSupported = (error: unknown): boolean => error instanceof ApiError && error.status === 501;
