create table if not exists quorate_cell (
    cell_key blob primary key,
    write_id blob not null,
    value blob not null,
    keep_until integer
) strict;
create index if not exists quorate_cell_keep_until on quorate_cell (keep_until) where keep_until is not null;
create table if not exists quorate_fence (
    resource text primary key,
    newest integer not null,
    grant_id blob not null
) strict;
