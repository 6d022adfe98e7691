//! Round trips and limits of the council's messages.
