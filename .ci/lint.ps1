# Checks PowerShell files with PowerShell's own parser. They must also run in Windows PowerShell 5.1.
using namespace System.Management.Automation.Language
$ErrorActionPreference = 'Stop'
$automatic = '_', 'args', 'false', 'HOME', 'LASTEXITCODE', 'null', 'PSCommandPath', 'PSScriptRoot', 'true'
$onlyInVersion7 = 'AndAnd', 'OrOr', 'QuestionMark', 'QuestionQuestion', 'QuestionQuestionEquals', 'QuestionDot', 'QuestionLBracket'

function Report([object]$node, [string]$text) { "$($node.Extent.File):$($node.Extent.StartLineNumber): $text" }

function IsSet([object]$variable) {
    $node = if ($variable.Parent -is [ArrayLiteralAst]) { $variable.Parent } else { $variable }
    $node.Parent -is [ParameterAst] -or $node.Parent.Variable -eq $node -or ($node.Parent -is [AssignmentStatementAst] -and $node.Parent.Left -eq $node)
}

function Lint([string]$file) {
    $tokens, $errors = $null
    $nodes = [Parser]::ParseFile((Resolve-Path $file), [ref]$tokens, [ref]$errors).FindAll({ $true }, $true)
    $errors | ForEach-Object { Report $_ $_.Message }
    $tokens | Where-Object { "$($_.Kind)" -in $onlyInVersion7 -or $_.Text -cmatch '\P{IsBasicLatin}' } | ForEach-Object { Report $_ "version 5.1 cannot read $_" }
    $variables = $nodes | Where-Object { $_ -is [VariableExpressionAst] -and $_.VariablePath.IsUnqualified }
    $set = $automatic + ($variables | Where-Object { IsSet $_ }).VariablePath.UserPath
    $variables | Where-Object { $_.VariablePath.UserPath -notin $set } | ForEach-Object { Report $_ "$_ is never set" }
    $functions = ($nodes | Where-Object { $_ -is [FunctionDefinitionAst] }).Name
    foreach ($call in $nodes | Where-Object { $_ -is [CommandAst] }) {
        $name = $call.GetCommandName()
        if (-not $name -or $name -in $functions -or $name -match '\.exe$|-ScheduledTask') { continue }
        $command = Get-Command $name -CommandType Cmdlet -ErrorAction Ignore
        if (-not $command) { Report $call "$name is no function or cmdlet"; continue }
        $call.CommandElements | Where-Object { $_.ParameterName -and $_.ParameterName -notin $command.Parameters.Keys } | ForEach-Object { Report $_ "$name has no $_" }
    }
}

$findings = @($args | ForEach-Object { Lint $_ })
$findings
exit [int][bool]$findings
