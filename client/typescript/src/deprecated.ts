// Deprecated aliases for names that were exported by version 0.2.0.

import type { ClientInfo, EndReason } from "./views.js";

/** @deprecated Use {@link EndReason}. */
export type Ending = EndReason;

/** @deprecated Use {@link ClientInfo}. */
export type Requester = ClientInfo;
