do $create$
declare
    earlier_timeout text := current_setting('lock_timeout');
    cells_schema oid;
    cells_owner oid;
    signature text;
begin
    if earlier_timeout = '0' then
        set local lock_timeout = '5s';
    end if;
    if to_regclass('quorate_cell') is null then
        perform pg_advisory_xact_lock(8100250170115);
        create table if not exists quorate_cell (
            key bytea primary key,
            write_id uuid not null,
            value bytea not null,
            keep_until timestamptz
        );
        -- 'if not exists' would lock a table that another client has just created.
        if to_regclass('quorate_cell_keep_until') is null then
            create index quorate_cell_keep_until on quorate_cell (keep_until)
                where keep_until is not null;
        end if;
    end if;
    if to_regclass('quorate_fence') is null then
        perform pg_advisory_xact_lock(8100250170115);
        create table if not exists quorate_fence (
            resource text primary key,
            newest bigint not null check (newest > 0),
            grant_id uuid,
            grant_token bigint
        );
    end if;
    select relnamespace, relowner into cells_schema, cells_owner from pg_class where oid = to_regclass('quorate_cell');
    -- Null if the snapshot is older than the table.
    signature := cells_schema::regnamespace || format('.%I(bytea, uuid, bytea, float8, uuid, boolean)', 'quorate_cell_1');
    if to_regprocedure(signature) is null and pg_has_role(cells_owner, 'member') then
        begin
            execute 'create function ' || signature || $definition$ returns text language plpgsql as $function$
            declare
                placeholder boolean;
            begin
                if $5 is not null and not $6 then
                    if $4 is null then
                        -- The server sets up the expression for the expiry in each call, which takes 7 microseconds.
                        update quorate_cell set write_id = $2, value = $3, keep_until = null
                            where key = $1 and write_id = $5;
                    else
                        update quorate_cell as cell set write_id = $2, value = $3, keep_until = case when date_part('epoch', cell.keep_until - clock_timestamp()) between $4 and $4::float8 * 1.04 then cell.keep_until else clock_timestamp() + $4::float8 * interval '1.02 s' end where key = $1 and write_id = $5;
                    end if;
                elsif $5 is null and $2 is not null then
                    insert into quorate_cell (key, write_id, value, keep_until) values ($1, $2, $3, clock_timestamp() + $4::float8 * interval '1.02 s') on conflict (key) do nothing;
                elsif $5 is not null then
                    insert into quorate_cell as cell (key, write_id, value, keep_until) select $1, $2, '', '-infinity' where true on conflict (key) do update set write_id = $2, value = $3, keep_until = case when date_part('epoch', cell.keep_until - clock_timestamp()) between $4 and $4::float8 * 1.04 then cell.keep_until else clock_timestamp() + $4::float8 * interval '1.02 s' end where cell.write_id = $5
                        returning keep_until = '-infinity' into placeholder;
                    if placeholder then
                        delete from quorate_cell where key = $1;
                        found := false;
                    end if;
                end if;
                if found then
                    return (date_part('epoch', clock_timestamp()) * 1000000)::bigint::text;
                end if;
                return 'seen ' || concat_ws(' ', case when pg_is_in_recovery() then 'standby' else (date_part('epoch', clock_timestamp()) * 1000000)::bigint::text end, (select write_id::text || ' ' || encode(value, 'hex') from quorate_cell where key = $1));
            end $function$ $definition$;
            execute format('alter function %s owner to %s', signature, cells_owner::regrole);
        exception
            -- Cells also work without the function. The role may lack the right, or another client may be creating it.
            when others then null;
        end;
    end if;
    perform set_config('lock_timeout', earlier_timeout, true);
end $create$;
