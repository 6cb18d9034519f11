-- The start of every generated program. The program returns the log.
local log, steps, depth = {}, 60, 0
local function show(v, level)
  if v ~= v then return "nan" end
  if type(v) == "number" then return string.format("%.17g", v) end
  if type(v) == "string" then return "'" .. v end
  if type(v) == "boolean" then return tostring(v) end
  if type(v) ~= "table" or level > 1 then return type(v) end
  local entries = {}
  for k, e in pairs(v) do entries[#entries + 1] = show(k, 2) .. "=" .. show(e, level + 1) end
  table.sort(entries)
  return "{" .. table.concat(entries, ",") .. "}"
end
local function emit(...)
  local line = ""
  for i = 1, select("#", ...) do line = line .. show(select(i, ...), 0) .. ";" end
  log[#log + 1] = line
  return ...
end
local function id(...) return ... end
-- fuel ends loops and recursion.
local function fuel() steps = steps - 1 return steps end
-- try logs the outcome of a call, without the wording of an error. It also omits the stray nil that
-- the pcall of Redis returns after a table.
local function finish(ok, ...)
  depth = depth - 1
  if ok then emit(ok, ...) else emit(ok, type((...)) == "string" or ...) end
end
local function try(...)
  if depth < 5 then depth = depth + 1 finish(pcall(...)) end
end
-- short keeps strings short, and numbers in the range that Redis converts without rounding.
local function short(v)
  if type(v) == "number" and not (math.abs(v) < 1e13) then return 7 end
  return type(v) == "string" and v:sub(1, 20) or v
end
local function upto(limit, i)
  i = (i or 0) + 1
  if i <= (limit or 2) then return i, limit, "third", "fourth" end
end
local object = {m = emit, inner = {m = id}}
