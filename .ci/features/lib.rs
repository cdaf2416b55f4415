//! This package has no code. Its manifest enables features of other packages.
