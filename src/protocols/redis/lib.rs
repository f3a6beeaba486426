//! Serves Redis' lock libraries.
