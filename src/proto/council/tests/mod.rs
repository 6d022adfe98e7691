//! Seeded worlds of councils with faults and liars.
